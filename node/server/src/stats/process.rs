//! Reads this process's memory usage and CPU time from `/proc`, for INFO and metrics.
//!
//! On systems without `/proc`, INFO omits these fields. A number on which the node's behaviour depends comes in through its `Io`.

use std::{fs::File, os::unix::fs::FileExt, sync::OnceLock};

/// A short file of `/proc`. It stays open, because opening it takes longer than reading it.
struct ProcFile {
    path: &'static str,
    file: OnceLock<File>,
}

impl ProcFile {
    const fn new(path: &'static str) -> ProcFile {
        ProcFile { path, file: OnceLock::new() }
    }

    fn read<T>(&self, parse: impl FnOnce(&str) -> Option<T>) -> Option<T> {
        if self.file.get().is_none() {
            let file = File::open(self.path).ok()?;
            self.file.get_or_init(|| file);
        }
        let mut buffer = [0; 4096];
        let len = self.file.get()?.read_at(&mut buffer, 0).ok()?;
        parse(&String::from_utf8_lossy(&buffer[..len]))
    }
}

/// Returns the resident set size in bytes.
pub fn resident_bytes() -> Option<u64> {
    static STATUS: ProcFile = ProcFile::new("/proc/self/status");
    STATUS.read(|text| parse_size(text, "VmRSS:"))
}

/// Returns the machine's memory in bytes. As in Redis, it is read once, and a container's limit does not change it.
pub fn system_bytes() -> Option<u64> {
    static BYTES: OnceLock<Option<u64>> = OnceLock::new();
    *BYTES.get_or_init(|| parse_size(&std::fs::read_to_string("/proc/meminfo").ok()?, "MemTotal:"))
}

/// Returns the system and user CPU time, in that order, in hundredths of a second.
pub fn cpu_ticks() -> Option<(u64, u64)> {
    static STAT: ProcFile = ProcFile::new("/proc/self/stat");
    STAT.read(parse_cpu)
}

/// Parses the line that begins with `label` into bytes.
fn parse_size(text: &str, label: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(label))?;
    Some(line.trim().strip_suffix(" kB")?.trim().parse::<u64>().ok()? * 1024)
}

/// Parses the system and user time, which are fields 15 and 14 of `/proc/self/stat`. The kernel counts them in `USER_HZ`,
/// which is 100 on every supported architecture.
fn parse_cpu(stat: &str) -> Option<(u64, u64)> {
    // Field 2 is the process name in parentheses. It may contain spaces and parentheses, so counting starts after it.
    let (_, rest) = stat.rsplit_once(')')?;
    let mut fields = rest.split_ascii_whitespace().skip(11);
    let user = fields.next()?.parse().ok()?;
    let system = fields.next()?.parse().ok()?;
    Some((system, user))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn an_open_file_is_read_from_its_start_each_time() {
        let uuid = ProcFile::new("/proc/sys/kernel/random/uuid");
        let read = || uuid.read(|text| Some(text.to_owned())).unwrap();
        assert_ne!(read(), read());
        assert_eq!(ProcFile::new("/proc/self/missing").read(|_| Some(())), None);
    }

    #[test]
    fn parses_memory_and_cpu_fields() {
        assert_eq!(parse_size("Name:\tx\nVmRSS:\t    1234 kB\nVmData: 1 kB\n", "VmRSS:"), Some(1234 * 1024));
        assert_eq!(parse_size("Name:\tx\n", "VmRSS:"), None);
        let stat = "7 (a) b) S 1 2 3 4 5 6 7 8 9 10 111 222 0 0 20";
        assert_eq!(parse_cpu(stat), Some((222, 111)));
        assert_eq!(parse_cpu("7"), None);
    }
}
