//! The twin of each kernel on the host: what its description says, by the plainest means. Tests hold the kernels to it.
//!
//! Its table is a hash map, which has room for every record.

use crate::batch::{Batch, Lookup, MISSING, Put, Query, Span};
use crate::device::{About, Device, Done, Error, Handle, Layout, RingId};
use crate::record::{Address, Head, Record, value_offset};
use std::collections::{BTreeMap, HashMap, VecDeque};
use zerocopy::{FromBytes, IntoBytes};

/// A device in host memory.
pub struct Twin {
    about: About,
    arena: Vec<u8>,
    /// The records of a key, in whatever space.
    table: HashMap<Vec<u8>, Vec<Address>>,
    rings: BTreeMap<RingId, Vec<u8>>,
    done: VecDeque<Done>,
}

/// The head, key and value of the record that the bytes begin with.
fn parts(bytes: &[u8]) -> (Head, &[u8], &[u8]) {
    let (head, behind) = Head::read_from_prefix(bytes).expect("batches are checked");
    let key = &behind[..head.key_bytes.into()];
    (head, key, &bytes[value_offset(key.len())..][..head.value_bytes as usize])
}

fn write_row(row: &mut [u8], value: &[u8]) {
    let (filled, rest) = row.split_at_mut(value.len().min(row.len()));
    filled.copy_from_slice(&value[..filled.len()]);
    rest.fill(0);
}

fn get(spans: &[Span], source: &[u8], target: &mut [u8]) {
    for span in spans {
        let value = &source[span.from as usize..][..span.bytes as usize];
        write_row(&mut target[span.to as usize..][..span.padded_bytes as usize], value);
    }
}

impl Twin {
    /// One without records.
    pub fn new(layout: Layout) -> Twin {
        Twin {
            about: About { name: "host twin".to_owned(), bus_id: String::new(), layout },
            arena: vec![0; layout.arena_bytes as usize],
            table: HashMap::new(),
            rings: BTreeMap::new(),
            done: VecDeque::new(),
        }
    }

    /// What a ring holds.
    pub fn read_ring(&self, ring: RingId) -> Option<&[u8]> {
        self.rings.get(&ring).map(Vec::as_slice)
    }

    fn put(&mut self, address: Address, staged: &[u8]) {
        let (_, key, value) = parts(staged);
        let bytes = Record::size_bytes(key.len(), value.len());
        self.arena[address.offset() as usize..][..bytes].copy_from_slice(&staged[..bytes]);
        self.table.entry(key.to_vec()).or_default().push(address);
    }

    fn remove(&mut self, address: Address) {
        let (_, key, _) = parts(&self.arena[address.offset() as usize..]);
        let Some(listed) = self.table.get_mut(key) else { return };
        listed.retain(|other| *other != address);
        if listed.is_empty() {
            self.table.remove(key);
        }
    }

    fn relocate(&mut self, [from, to]: [Address; 2]) {
        let record = &self.arena[from.offset() as usize..];
        let (_, key, value) = parts(record);
        let record = record[..Record::size_bytes(key.len(), value.len())].to_vec();
        self.remove(from);
        self.put(to, &record);
    }

    fn expire(&mut self, address: Address, expire_at_ms: u64) {
        let record = &mut self.arena[address.offset() as usize..];
        let head = Head { expire_at_ms, ..parts(record).0 };
        record[..size_of::<Head>()].copy_from_slice(head.as_bytes());
    }

    fn find(&self, query: &Query, key: &[u8]) -> Option<&[u8]> {
        self.table.get(key)?.iter().find_map(|address| {
            let (head, _, value) = parts(&self.arena[address.offset() as usize..]);
            let counts = query.spaces.get(usize::from(head.partition)) == Some(&head.space);
            (counts && head.tenant == query.tenant && query.now_ms <= head.expire_at_ms).then_some(value)
        })
    }

    /// Without rows it is `contains`.
    fn lookup(&self, Lookup { query, rows, output: start }: &Lookup, ring: &mut [u8], output: &mut [u8]) {
        for (index, length) in (0..query.keys.count()).zip(output[*start..].as_chunks_mut().0) {
            let value = self.find(query, query.keys.get(index));
            *length = value.map_or(MISSING, |value| value.len() as i32).to_le_bytes();
            if let Some(rows) = rows {
                write_row(
                    &mut ring[rows.start(index) as usize..][..rows.row_bytes as usize],
                    value.unwrap_or_default(),
                );
            }
        }
    }
}

impl Device for Twin {
    fn about(&self) -> &About {
        &self.about
    }

    fn submit(&mut self, batch: &Batch) -> Result<(), Error> {
        batch.check(&self.about.layout, |ring| Some(self.rings.get(&ring)?.len() as u64))?;
        batch.moves.iter().for_each(|addresses| self.relocate(*addresses));
        batch
            .puts
            .iter()
            .for_each(|&Put { offset, address }| self.put(address, &batch.staged[offset as usize..]));
        batch.expiries.iter().for_each(|(address, at_ms)| self.expire(*address, *at_ms));
        batch.removes.iter().for_each(|address| self.remove(*address));
        let mut output = vec![0; batch.output_bytes()];
        get(&batch.gets, &self.arena, &mut output);
        let mut taken = batch.ring_end.and_then(|(ring, _)| self.rings.remove_entry(&ring));
        let ring = taken.as_mut().map_or(&mut [][..], |(_, ring)| ring);
        get(&batch.fills, &batch.staged, ring);
        batch.lookup.iter().for_each(|lookup| self.lookup(lookup, ring, &mut output));
        self.rings.extend(taken);
        self.done.push_back(Done { output: output.into(), took: None });
        Ok(())
    }

    fn poll(&mut self) -> Result<Option<Done>, Error> {
        Ok(self.done.pop_front())
    }

    /// No other process can open it.
    fn open_ring(&mut self, ring: RingId, bytes: u64) -> Result<Handle, Error> {
        self.rings.insert(ring, vec![0; bytes as usize]);
        Ok([0; _])
    }

    fn close_ring(&mut self, ring: RingId) -> Result<(), Error> {
        self.rings.remove(&ring);
        Ok(())
    }
}
