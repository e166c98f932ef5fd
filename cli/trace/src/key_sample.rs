//! Keeps the rows of access logs to one sample of the keys. A cache can be scaled for only one rate.

/// The sample that is being read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeySample {
    /// The logs have all commands on one key in this many. It is `None` until a row has stated its rate.
    pub one_in: Option<u32>,
    /// The number of rows that were left out, because they state another rate or none.
    pub left_out: u64,
}

impl KeySample {
    /// Returns true if a row with this rate belongs to the sample. The first rate that is stated decides.
    pub(super) fn admits(&mut self, stated: Option<u32>) -> bool {
        self.one_in = self.one_in.or(stated);
        self.left_out += u64::from(stated != self.one_in);
        stated == self.one_in
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_stated_rate_excludes_all_others() {
        let mut sample = KeySample::default();
        let admitted = [None, Some(10), Some(1), None, Some(10)].map(|stated| sample.admits(stated));
        assert_eq!(admitted, [true, true, false, false, true]);
        assert_eq!(sample, KeySample { one_in: Some(10), left_out: 2 });
    }
}
