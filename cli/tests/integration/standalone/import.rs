//! Loading `dump.rdb` and Redis's append-only file at a start.

use super::instance::{Instance, eventually};
use std::{fs, net::TcpStream};

/// Returns an RDB file of version 9 without a checksum, with the keys `PREFIX0`, `PREFIX1` and so on in each database.
fn rdb(prefix: &str, count: usize, databases: &[u8]) -> Vec<u8> {
    const SELECT_DB: u8 = 0xfe;
    const STRING: u8 = 0;
    const EOF: u8 = 0xff;
    let mut file = b"REDIS0009".to_vec();
    for database in databases {
        file.extend([SELECT_DB, *database]);
        for key in (0..count).map(|number| format!("{prefix}{number}")) {
            file.extend([STRING, key.len() as u8]);
            file.extend(key.bytes());
            file.extend([1, b'v']);
        }
    }
    file.push(EOF);
    file.extend([0; 8]);
    file
}

#[test]
fn clients_see_all_of_the_file_or_nothing() {
    let mut redis = Instance::new();
    let file = rdb("key", 3000, &[0, 3]);
    fs::write(redis.path("dump.rdb"), &file).unwrap();
    fs::write(redis.path("appendonly.aof"), "").unwrap();
    redis.spawn(redis.command_line(&["--requirepass", "x"]));
    eventually("the port", || TcpStream::connect(redis.addr()).is_ok());
    eventually("the end of LOADING", || {
        let replies = redis.send(&["AUTH x", "SELECT 3", "DBSIZE"]);
        assert!(replies.ends_with(" :3000") || replies.contains("-LOADING"), "{replies}");
        !replies.contains("-LOADING")
    });

    assert!(redis.log().contains("not loading Redis's append-only file"));

    // The keys are on disk before the first client is served.
    redis.kill();
    redis.start(&[]);
    assert_eq!(redis.send(&["DBSIZE", "DEL key0"]), ":3000 :1");
    assert_eq!(fs::read(redis.path("dump.rdb")).unwrap(), file);
    redis.stop();
    redis.start(&[]);
    assert_eq!(redis.send(&["MGET key0 key1"]), "$-1 v");
}

#[test]
fn an_import_that_did_not_finish_is_redone_from_scratch() {
    let mut redis = Instance::new();
    let path = redis.path("cache.rdb");
    let args = ["--dbfilename", "cache.rdb"];
    let mut truncated = rdb("old", 10, &[0]);
    truncated.truncate(30);
    // The second file fails only after its first database has been written.
    for (file, cause) in [(truncated, "at byte"), (rdb("old", 10, &[0, 20]), "16 databases")] {
        fs::write(&path, file).unwrap();
        redis.spawn(redis.command_line(&args));
        assert_eq!(redis.wait(), 1);
        let log = redis.log();
        assert!(log.contains("cache.rdb") && log.contains(cause) && !log.contains("Ready"), "{log}");
    }
    fs::write(&path, rdb("new", 5, &[0])).unwrap();
    redis.start(&args);
    assert_eq!(redis.send(&["DBSIZE", "MGET old0 new0"]), ":5 $-1 v");
}

#[test]
fn with_appendonly_the_aof_of_redis_wins_over_the_rdb_file() {
    let mut redis = Instance::new();
    let args = ["--appendonly", "yes"];
    let command = b"*3\r\n$3\r\nSET\r\n$4\r\nlast\r\n$1\r\nv\r\n";
    fs::write(redis.path("appendonly.aof"), [&rdb("key", 2999, &[0]), &command[..]].concat()).unwrap();
    fs::write(redis.path("dump.rdb"), rdb("old", 1, &[0])).unwrap();

    // The import survives a crash, and is not repeated.
    redis.start(&args);
    redis.kill();
    redis.start(&args);
    assert_eq!(redis.send(&["DBSIZE", "DEL key0", "WAITAOF 1 0 20000"]), ":3000 :1 :1 :0");
    redis.kill();
    redis.start(&args);
    assert_eq!(redis.send(&["MGET key0 key1"]), "$-1 v");
    assert!(!redis.path("appendonly.aof").exists());
}

#[test]
fn waitaof_covers_the_first_write_after_loading() {
    let mut redis = Instance::started(&["--appendonly", "yes"]);
    assert_eq!(redis.send(&["SET key v", "WAITAOF 1 0 20000"]), "+OK :1 :0");
    redis.kill();

    // This write arrives before the partition has a primary again, and waits for it.
    redis.spawn(redis.command_line(&["--appendonly", "yes"]));
    eventually("the port", || TcpStream::connect(redis.addr()).is_ok());
    eventually("the end of LOADING", || {
        let replies = redis.send(&["DEL key", "WAITAOF 1 0 20000"]);
        assert!(replies == ":1 :1 :0" || replies.starts_with("-LOADING"), "{replies}");
        !replies.starts_with("-LOADING")
    });
}
