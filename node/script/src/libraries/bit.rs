//! `bit`: numbers as 32 bits, as LuaBitOp has them.

use super::Module;
use mlua::{Result, Variadic};

type Operation = fn(i32, i32) -> i32;

fn bits(number: f64) -> i32 {
    number.round_ties_even() as i64 as i32
}

pub(super) fn fill(module: &Module<'_>) -> Result<()> {
    let operations: [(&str, Operation); 9] = [
        ("tobit", |one, _| one),
        ("band", |one, other| one & other),
        ("bor", |one, other| one | other),
        ("bxor", |one, other| one ^ other),
        ("lshift", |one, by| one << (by & 31)),
        ("rshift", |one, by| (one as u32 >> (by & 31)) as i32),
        ("arshift", |one, by| one >> (by & 31)),
        ("rol", |one, by| one.rotate_left(by as u32)),
        ("ror", |one, by| one.rotate_right(by as u32)),
    ];
    for (name, operation) in operations {
        module.add(name, move |_, _, (first, rest): (f64, Variadic<f64>)| {
            Ok(rest.into_iter().map(bits).fold(bits(first), operation))
        })?;
    }
    module.add("bnot", |_, _, number| Ok(!bits(number)))?;
    module.add("bswap", |_, _, number| Ok(bits(number).swap_bytes()))?;
    module.add("tohex", |_, _, (number, digits): (f64, Option<f64>)| {
        let (number, digits) = (bits(number), digits.map_or(8, bits));
        let mut all = if digits < 0 { format!("{number:08X}") } else { format!("{number:08x}") };
        Ok(all.split_off(8 - digits.unsigned_abs().min(8) as usize))
    })
}
