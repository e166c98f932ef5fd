//! How busy and how full a GPU is, by all its processes, as NVIDIA's management library says.

use libloading::Library;
use std::ffi::{CString, c_char};

/// Of a whole GPU.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    /// For how much of the last moment a kernel ran.
    pub utilization_percent: u32,
    /// Its memory that is allocated.
    pub used_bytes: u64,
    /// All its memory.
    pub total_bytes: u64,
}

/// Asks about one GPU. A call may take milliseconds.
pub struct Nvml {
    library: Library,
    device: usize,
}

type Read<T> = unsafe extern "C" fn(usize, *mut T) -> i32;

impl Nvml {
    /// For the GPU at this PCI address; `None` without the library.
    pub fn open(bus_id: &str) -> Option<Nvml> {
        type Find = unsafe extern "C" fn(*const c_char, *mut usize) -> i32;
        let (bus_id, mut device) = (CString::new(bus_id).ok()?, 0);
        // SAFETY: the signatures are those of nvml.h, a device being an opaque pointer.
        unsafe {
            let library = Library::new("libnvidia-ml.so.1").ok()?;
            let is_found = library.get::<unsafe extern "C" fn() -> i32>("nvmlInit_v2").ok()?() == 0
                && library.get::<Find>("nvmlDeviceGetHandleByPciBusId_v2").ok()?(
                    bus_id.as_ptr(),
                    &mut device,
                ) == 0;
            is_found.then_some(Nvml { library, device })
        }
    }

    /// `None` where the GPU does not say.
    pub fn usage(&self) -> Option<Usage> {
        let (mut rates, mut memory) = ([0u32; 2], [0u64; 3]);
        // SAFETY: the arrays are laid out as nvmlUtilization_t and nvmlMemory_t.
        let is_read = unsafe {
            self.library.get::<Read<_>>("nvmlDeviceGetUtilizationRates").ok()?(self.device, &mut rates) == 0
                && self.library.get::<Read<_>>("nvmlDeviceGetMemoryInfo").ok()?(self.device, &mut memory) == 0
        };
        let ([utilization_percent, _], [total_bytes, _, used_bytes]) = (rates, memory);
        is_read.then_some(Usage { utilization_percent, used_bytes, total_bytes })
    }
}
