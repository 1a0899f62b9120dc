//! Pure. The swarm's source of random numbers.

use std::hash::Hasher;

/// A stateless random number generator. Each value is a function of the seed, a key and an ordinal, so adding a draw
/// does not change any other.
#[derive(Clone, Copy)]
pub struct KeyedRng {
    /// The seed of the run.
    pub seed: u64,
}

impl KeyedRng {
    /// Returns a uniformly distributed `u64`.
    pub fn draw(&self, key: &str, ordinal: u64) -> u64 {
        let mut name = fnv::FnvHasher::default();
        name.write(key.as_bytes());
        mix(mix(self.seed ^ 0x9e37_79b9_7f4a_7c15)
            ^ mix(name.finish())
            ^ mix(ordinal.wrapping_add(0x5851_f42d_4c95_7f2d)).rotate_left(17))
    }

    /// Returns a number in `least..=most`.
    pub fn between(&self, key: &str, ordinal: u64, least: u64, most: u64) -> u64 {
        least + self.draw(key, ordinal) % (most - least + 1)
    }

    /// Returns a log-uniform number in `least..=most`: 1 to 10 is as likely as 10 to 100.
    pub fn log_between(&self, key: &str, ordinal: u64, least: u64, most: u64) -> u64 {
        let fraction = self.draw(key, ordinal);
        let mut value = least.max(1) as f64;
        let mut factor = most.max(1) as f64 / value;
        // Raises the factor to the power of the fraction, bit by bit. Unlike `powf`, a square root has the same result
        // with every C library.
        for bit in (u64::BITS - f64::MANTISSA_DIGITS..u64::BITS).rev() {
            factor = factor.sqrt();
            if (fraction >> bit) & 1 == 1 {
                value *= factor;
            }
        }
        (value.round() as u64).clamp(least, most)
    }

    /// Returns a decimal fraction such as `0.05`. Its percentage is log-uniform between the bounds, which are below 100.
    pub fn fraction(&self, key: &str, least_percent: u64, most_percent: u64) -> String {
        format!("0.{:02}", self.log_between(key, 0, least_percent, most_percent))
    }

    /// Returns which of two things to use. At least one is `true`.
    pub fn either_or_both(&self, key: &str) -> (bool, bool) {
        self.weighted(key, &[(2, (true, false)), (2, (false, true)), (1, (true, true))])
    }

    /// Returns an element of a list that is not empty.
    pub fn pick<'a, T>(&self, key: &str, ordinal: u64, among: &'a [T]) -> &'a T {
        &among[self.draw(key, ordinal) as usize % among.len()]
    }

    /// Returns a generator whose values are independent of this one's.
    pub fn fork(&self, key: &str, ordinal: u64) -> Self {
        Self { seed: self.draw(key, ordinal) }
    }

    /// Returns one of the values, with a probability in proportion to its weight. Some weight must be above zero.
    pub fn weighted<T: Copy>(&self, key: &str, among: &[(u64, T)]) -> T {
        let target = self.draw(key, 0) % among.iter().map(|(weight, _)| weight).sum::<u64>();
        let mut sum = 0;
        let found = among.iter().find(|(weight, _)| {
            sum += weight;
            sum > target
        });
        found.expect("the target is below the sum of all weights").1
    }

    /// Returns the items in a random order.
    pub fn shuffled<T>(&self, key: &str, items: impl IntoIterator<Item = T>) -> Vec<T> {
        let mut ranked: Vec<_> = (0..).map(|nth| self.draw(key, nth)).zip(items).collect();
        ranked.sort_by_key(|(rank, _)| *rank);
        ranked.into_iter().map(|(_, item)| item).collect()
    }

    /// Returns `true` with a probability of `percent` percent.
    pub fn chance(&self, key: &str, ordinal: u64, percent: u64) -> bool {
        self.draw(key, ordinal) % 100 < percent
    }
}

/// The finaliser of splitmix64.
fn mix(mut word: u64) -> u64 {
    word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_uniform_draw_matches_power_function() {
        let rng = KeyedRng { seed: 7 };
        for ordinal in 0..1_000 {
            let fraction = rng.draw("size", ordinal) as f64 / u64::MAX as f64;
            let exact = 20.0 * 50_000_f64.powf(fraction);
            let drawn = rng.log_between("size", ordinal, 20, 1_000_000);
            assert!((drawn as f64 - exact).abs() < 0.51, "{drawn} is not {exact}");
        }
    }
}
