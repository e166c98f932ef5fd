//! The names and the encryption of the files that `predis collect` writes.
//!
//! ```text
//!   | "PREDISA1" | nonce 12 | AES-256-GCM of gzip of CSV, with the first 8 bytes as associated data | tag 16 |
//! ```

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

/// The first bytes of an access log.
pub const MAGIC: &[u8; 8] = b"PREDISA1";

/// The beginning of a file's name. The time follows, so the names sort by it.
pub const NAME_PREFIX: &str = "access_log_";

/// The end of a file's name.
pub const NAME_SUFFIX: &str = ".csv.gz.enc";

fn cipher(key: &[u8; 32]) -> Option<LessSafeKey> {
    UnboundKey::new(&AES_256_GCM, key).ok().map(LessSafeKey::new)
}

/// Returns the contents of a file with this body, or `None` if that is too long. The nonce must be random.
pub fn encrypt(key: &[u8; 32], nonce: [u8; NONCE_LEN], mut body: Vec<u8>) -> Option<Vec<u8>> {
    cipher(key)?
        .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(MAGIC), &mut body)
        .ok()?;
    Some([&MAGIC[..], &nonce, &body].concat())
}

/// Returns the body of a file, or `None` if the file is damaged or was written with another key.
pub fn decrypt(key: &[u8; 32], mut file: Vec<u8>) -> Option<Vec<u8>> {
    let nonce = Nonce::assume_unique_for_key(*file.strip_prefix(MAGIC)?.first_chunk()?);
    let body =
        cipher(key)?.open_within(nonce, Aad::from(MAGIC), &mut file, MAGIC.len() + NONCE_LEN..).ok()?;
    let body_bytes = body.len();
    file.truncate(body_bytes);
    Some(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_file_and_its_key_give_the_body() {
        let file = encrypt(&[7; 32], [1; NONCE_LEN], b"body".to_vec()).unwrap();
        assert_eq!(decrypt(&[7; 32], file.clone()).unwrap(), b"body");
        assert_eq!(decrypt(&[8; 32], file.clone()), None);
        for position in 0..file.len() {
            let mut damaged = file.clone();
            damaged[position] ^= 1;
            assert_eq!(
                [file[..position].to_vec(), damaged].map(|file| decrypt(&[7; 32], file)),
                [None, None]
            );
        }
    }
}
