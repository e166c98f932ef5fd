//! Shamir's secret sharing of vectors over the integers modulo 2^61 - 1. Shares of several secrets add up to shares of their sum.

use predis_types::Rng;

const PRIME: u64 = (1 << 61) - 1;

pub(crate) fn add(one: u64, other: u64) -> u64 {
    (one % PRIME + other % PRIME) % PRIME
}

fn multiply(one: u64, other: u64) -> u64 {
    let product = u128::from(one % PRIME) * u128::from(other % PRIME);
    add(product as u64 & PRIME, (product >> 61) as u64)
}

/// Computes the inverse by Fermat's little theorem.
fn inverse(number: u64) -> u64 {
    let bits = (0..61).rev().map(|bit| (PRIME - 2) >> bit & 1 == 1);
    bits.fold(1, |power, is_set| multiply(multiply(power, power), if is_set { number } else { 1 }))
}

/// Returns a share for each of `holders`. Any `threshold` of them give the secret, and fewer reveal nothing.
pub(crate) fn split(secret: &[i64], threshold: usize, holders: usize, rng: &mut dyn Rng) -> Vec<Vec<u64>> {
    let mut shares = vec![Vec::new(); holders];
    for number in secret {
        let polynomial: Vec<u64> =
            (1..threshold).map(|_| rng.next_u64()).chain([number.rem_euclid(PRIME as i64) as u64]).collect();
        for (x, share) in (1..).zip(&mut shares) {
            share.push(polynomial.iter().fold(0, |value, factor| add(multiply(value, x), *factor)));
        }
    }
    shares
}

/// Recovers the secret from the shares of distinct holders and their indexes, by Lagrange interpolation.
pub(crate) fn join(shares: &[(usize, Vec<u64>)]) -> Vec<i64> {
    let mut secret = vec![0; shares.first().map_or(0, |(_, share)| share.len())];
    for (holder, share) in shares {
        let others = shares.iter().filter(|(other, _)| other != holder).map(|(other, _)| *other as u64);
        let weight = others
            .map(|other| multiply(other + 1, inverse(PRIME + other - *holder as u64)))
            .fold(1, multiply);
        secret.iter_mut().zip(share).for_each(|(sum, part)| *sum = add(*sum, multiply(weight, *part)));
    }
    secret.into_iter().map(|sum| sum as i64 - if sum > PRIME / 2 { PRIME as i64 } else { 0 }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::SplitMix64;

    #[test]
    fn any_three_of_five_give_the_secret_and_no_two() {
        let secret = [0, 7, -7, 1 << 50];
        let shares = split(&secret, 3, 5, &mut SplitMix64::new(1));
        for set in 1..32u32 {
            let some: Vec<_> =
                shares.iter().cloned().enumerate().filter(|(at, _)| set >> at & 1 == 1).collect();
            let right = join(&some).iter().zip(secret).filter(|(one, other)| *one == other).count();
            assert_eq!(right, if some.len() >= 3 { 4 } else { 0 }, "{set:b}");
        }
    }
}
