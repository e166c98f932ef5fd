//! Runs the RESP tests a second time, with strings stored on an emulated device.

use predis_device::DeviceQueue;
use predis_kernels::{Cuda, Layout};
use predis_types::ManualClock;
use std::{process::Command, sync::Arc};

/// With this variable set, every rig has a device.
const VARIABLE: &str = "PREDIS_TEST_DEVICE";

pub(super) fn from_environment() -> Option<Arc<DeviceQueue>> {
    std::env::var_os(VARIABLE)?;
    predis_emulator::install();
    let cuda = Cuda::open(0, |_| Layout::within(128 << 20, 1)).unwrap();
    Some(Arc::new(DeviceQueue::inline(Box::new(cuda), Arc::new(ManualClock::new(0))).taking_all()))
}

#[test]
fn all_resp_tests_hold_on_a_device() {
    let mut tests = Command::new(std::env::current_exe().unwrap());
    let ran = tests.args(["resp::", "--skip", "resp::device"]).env(VARIABLE, "1").output().unwrap();
    let output = String::from_utf8_lossy(&ran.stdout);
    assert!(ran.status.success() && output.matches("... ok").count() > 50, "{output}");
}
