//! A panic aborts the process before it unwinds. Each test runs itself again in a child process that has the hook.

use super::*;
use predis_engine::{Caller, OwnedCommand, PanicSite};
use predis_node::{panics::abort_on_panic, system::forbid_core_dumps};
use predis_resp::Protocol;
use std::{
    env,
    os::unix::process::ExitStatusExt,
    process::{self, Command, Output},
    thread,
};
use tokio::runtime::Runtime;

/// The environment variable that marks the child process.
const CHILD: &str = "PREDIS_TEST_PANIC_CHILD";

const SIGABRT: i32 = 6;

/// Runs `body` in a child process, which exits with status 0 if it survives.
fn in_child_process(body: impl FnOnce()) -> Output {
    if env::var_os(CHILD).is_some() {
        forbid_core_dumps().unwrap();
        abort_on_panic();
        body();
        process::exit(0);
    }
    // The test harness names a test's thread after the test.
    let test = thread::current();
    let mut child = Command::new(env::current_exe().unwrap());
    child.args([test.name().unwrap(), "--exact", "--nocapture"]).env(CHILD, "1").output().unwrap()
}

fn assert_ended(output: &Output, signal: Option<i32>, message: &str) {
    assert_eq!(output.status.signal(), signal, "{output:?}");
    assert_eq!(output.status.success(), signal.is_none(), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains(message), "{output:?}");
}

/// Exits normally if a panic unwinds through it, because the partition has been released by then.
struct ExitOnUnwind;

impl Drop for ExitOnUnwind {
    fn drop(&mut self) {
        process::exit(0);
    }
}

fn panic_in_a_write(site: PanicSite) {
    Runtime::new().unwrap().block_on(async {
        let rig = Rig::new().await;
        let engine = rig.serving.engine.clone();
        let args = vec!["SET".into(), "key".into(), "value".into()];
        let command = OwnedCommand { spec: predis_resp::lookup(&args).unwrap(), args };
        let connection = tokio::spawn(async move {
            let _guard = ExitOnUnwind;
            engine.executor.panic_after(
                Caller::new(TenantId(0), Protocol::Resp2),
                PartitionId(0),
                &command,
                site,
            )
        });
        let _ = connection.await;
    });
}

#[test]
fn a_panic_under_a_partition_lock_aborts() {
    let output = in_child_process(|| panic_in_a_write(PanicSite::Locked));
    assert_ended(&output, Some(SIGABRT), "injected panic");
}

#[test]
fn a_panic_with_a_checked_out_shard_aborts() {
    let output = in_child_process(|| panic_in_a_write(PanicSite::CheckedOut));
    assert_ended(&output, Some(SIGABRT), "injected panic");
}

#[test]
fn a_panic_on_a_background_thread_aborts() {
    let output = in_child_process(|| drop(thread::spawn(|| panic!("in the background")).join()));
    assert_ended(&output, Some(SIGABRT), "in the background");
}

#[test]
fn a_panic_aborts_even_if_its_report_blocks() {
    let output = in_child_process(|| {
        std::panic::set_hook(Box::new(|_| {
            eprintln!("the report blocks");
            thread::sleep(Duration::from_secs(60));
            process::exit(0);
        }));
        abort_on_panic();
        panic!("never reported");
    });
    assert_ended(&output, Some(SIGABRT), "the report blocks");
}

#[test]
fn a_panic_in_the_console_store_is_not_fatal() {
    let store = thread::Builder::new().name("ops-store".to_owned());
    let output = in_child_process(|| drop(store.spawn(|| panic!("damaged store")).unwrap().join()));
    assert_ended(&output, None, "damaged store");
}

#[test]
fn a_timer_that_outlives_its_runtime_is_not_fatal() {
    let output = in_child_process(|| {
        let control = Runtime::new().unwrap();
        let timer = {
            let _entered = control.enter();
            tokio::time::sleep(LIMIT)
        };
        drop(control);
        let data = Runtime::new().unwrap();
        let _ = data.block_on(data.spawn(timer));
    });
    assert_ended(&output, None, "being shutdown");
}
