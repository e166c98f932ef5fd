//! Whether a GPU can be used, and if not, why in one line.

use super::driver::{self, Context, Failed};
use super::symbols::{self, FUNCTIONS};
use crate::device::Error;
use cudarc::driver::sys::CUresult;

/// What the PTX is made for.
const VERSION: i32 = 12_000;
const CAPABILITY: (i32, i32) = (7, 5);

/// Why a GPU cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Unusable {
    /// There is no driver.
    #[error("no NVIDIA driver is installed (libcuda.so.1 was not found; a container needs --gpus)")]
    NoDriver,
    /// The driver is too old, in this way.
    #[error("the NVIDIA driver {0}: CUDA 12.0 is required (driver 525 or later)")]
    OldDriver(String),
    /// The driver has only so many.
    #[error(
        "there is no such GPU: the driver reports {0}, numbered from 0 (see nvidia-smi and \
         CUDA_VISIBLE_DEVICES)"
    )]
    NoDevice(u32),
    /// It has this compute capability.
    #[error("the GPU has compute capability {0}.{1}: 7.5 or later is needed")]
    OldDevice(i32, i32),
    /// Somebody else has it.
    #[error("the GPU is busy: its compute mode reserves it for another process (see nvidia-smi)")]
    Busy,
    /// So many bytes are needed, and so many free.
    #[error("the GPU has {} MiB free, and {} MiB are needed, staging included", .1 >> 20, .0.div_ceil(1 << 20))]
    NoMemory(u64, u64),
    /// The driver did not finish opening it within this time.
    #[error("the NVIDIA driver did not open the GPU within {} s (check that nvidia-smi responds)", .0.as_secs())]
    Timeout(std::time::Duration),
    /// Anything else.
    #[error(transparent)]
    Failed(#[from] Error),
}

impl From<Failed> for Unusable {
    fn from(failed: Failed) -> Unusable {
        match () {
            () if failed.is(CUresult::CUDA_ERROR_STUB_LIBRARY) => Unusable::NoDriver,
            () if failed.is(CUresult::CUDA_ERROR_DEVICE_UNAVAILABLE) => Unusable::Busy,
            _ => failed.during("opening the GPU").into(),
        }
    }
}

/// The context of the GPU with this number, entered.
pub(super) fn open(number: u32) -> Result<Context, Unusable> {
    symbols::library().ok_or(Unusable::NoDriver)?;
    if let Some(function) = FUNCTIONS.split_whitespace().find(|name| symbols::find(name).is_none()) {
        return Err(Unusable::OldDriver(format!("lacks {function}")));
    }
    let version = driver::version()?;
    if version < VERSION {
        return Err(Unusable::OldDriver(format!("is for CUDA {}.{}", version / 1000, version % 1000 / 10)));
    }
    let count = driver::start()?;
    if number >= count {
        return Err(Unusable::NoDevice(count));
    }
    let context = Context::open(number)?;
    match context.capability()? {
        (major, minor) if (major, minor) < CAPABILITY => Err(Unusable::OldDevice(major, minor)),
        _ => Ok(context),
    }
}
