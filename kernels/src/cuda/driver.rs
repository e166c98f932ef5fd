//! The CUDA driver's objects: every call is checked, and what is dropped is freed. Knows no kernel.
//!
//! All of it needs the [`Context`] to be [entered](Context::enter) on the calling thread.

use super::symbols::{Declared, address};
use crate::device::{Error, Handle};
use cudarc::driver::sys::{self, CUresult};
use memmap2::MmapRaw;
use std::{
    ffi::{CStr, c_char, c_int, c_void},
    fmt,
    ptr::{null, null_mut},
    sync::{Arc, OnceLock},
    time::Duration,
};

/// A call that failed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Failed {
    pub(super) function: &'static str,
    code: u32,
}

pub(super) type Called<T = ()> = Result<T, Failed>;

macro_rules! inferred {
    ($argument:expr) => {
        _
    };
}

/// Calls the driver. Its arguments are numbers, objects that this file keeps alive, and pointers to locals of the sizes
/// that the function documents; other pointers are answered for by an `unsafe fn`.
macro_rules! call {
    ($function:ident($($argument:expr),*)) => {{
        static ADDRESS: OnceLock<usize> = OnceLock::new();
        let address = *ADDRESS.get_or_init(|| address(stringify!($function)));
        let declared: unsafe fn($(inferred!($argument)),*) -> CUresult = sys::$function;
        // SAFETY: see above; the address is this function's.
        match unsafe { declared.at(address)($($argument),*) } {
            0 => Ok(()),
            code => Err(Failed { function: stringify!($function), code }),
        }
    }};
}

/// Frees an object when it is dropped. An error then has nobody to go to, and shows at the next call.
macro_rules! freed_by {
    ($object:ty, $field:tt, $function:ident) => {
        impl Drop for $object {
            fn drop(&mut self) {
                let _ = call!($function(self.$field));
            }
        }
    };
}

impl Failed {
    pub(super) fn is(self, code: CUresult) -> bool {
        self.code == code as u32
    }

    pub(super) fn during(self, operation: impl ToString) -> Error {
        Error::new(operation, self)
    }
}

impl fmt::Display for Failed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} returned {}", self.function, self.code)?;
        let describe = |function| {
            let mut text = null();
            // SAFETY: both functions take a code, and on success give a static string that ends with a zero.
            unsafe {
                (std::mem::transmute::<usize, unsafe extern "C" fn(u32, *mut *const c_char) -> u32>(address(
                    function,
                ))(self.code, &mut text)
                    == 0)
                    .then(|| CStr::from_ptr(text).to_string_lossy())
            }
        };
        let Some((name, words)) = describe("cuGetErrorName").zip(describe("cuGetErrorString")) else {
            return Ok(());
        };
        write!(f, ", {name} ({words})")
    }
}

/// The newest CUDA that the driver runs, as 12040 for 12.4.
pub(super) fn version() -> Called<i32> {
    let mut version = 0;
    call!(cuDriverGetVersion(&mut version)).map(|()| version)
}

/// Starts the driver; how many GPUs it has.
pub(super) fn start() -> Called<u32> {
    let mut count = 0;
    match call!(cuInit(0)) {
        Err(failed) if failed.is(CUresult::CUDA_ERROR_NO_DEVICE) => Ok(0),
        started => started.and_then(|()| call!(cuDeviceGetCount(&mut count))).map(|()| count as u32),
    }
}

fn text(write: impl FnOnce(*mut c_char, c_int) -> Called) -> Called<String> {
    let mut bytes = [0u8; 256];
    write(bytes.as_mut_ptr().cast(), bytes.len() as c_int - 1)?;
    Ok(CStr::from_bytes_until_nul(&bytes).unwrap_or_default().to_string_lossy().into_owned())
}

/// This process's hold on a GPU.
pub(super) struct Context {
    device: sys::CUdevice,
    context: sys::CUcontext,
}

freed_by!(Context, device, cuDevicePrimaryCtxRelease_v2);

impl Context {
    pub(super) fn open(number: u32) -> Called<Context> {
        let (mut device, mut context) = (0, null_mut());
        call!(cuDeviceGet(&mut device, number as c_int))?;
        call!(cuDevicePrimaryCtxRetain(&mut context, device))?;
        let context = Context { device, context };
        context.enter().map(|()| context)
    }

    pub(super) fn enter(&self) -> Called {
        call!(cuCtxSetCurrent(self.context))
    }

    pub(super) fn finish(&self) -> Called {
        self.enter().and_then(|()| call!(cuCtxSynchronize()))
    }

    pub(super) fn name(&self) -> Called<String> {
        text(|bytes, most| call!(cuDeviceGetName(bytes, most, self.device)))
    }

    pub(super) fn bus_id(&self) -> Called<String> {
        text(|bytes, most| call!(cuDeviceGetPCIBusId(bytes, most, self.device)))
    }

    pub(super) fn capability(&self) -> Called<(i32, i32)> {
        use sys::CUdevice_attribute::{
            CU_DEVICE_ATTRIBUTE_COMPUTE_CAPABILITY_MAJOR as MAJOR,
            CU_DEVICE_ATTRIBUTE_COMPUTE_CAPABILITY_MINOR as MINOR,
        };
        let (mut major, mut minor) = (0, 0);
        call!(cuDeviceGetAttribute(&mut major, MAJOR, self.device))?;
        call!(cuDeviceGetAttribute(&mut minor, MINOR, self.device)).map(|()| (major, minor))
    }

    pub(super) fn free_bytes(&self) -> Called<u64> {
        let (mut free, mut total) = (0, 0);
        call!(cuMemGetInfo_v2(&mut free, &mut total)).map(|()| free as u64)
    }
}

/// Device memory, in an allocation of its own, as sharing it with another process needs.
pub(super) struct Memory {
    pub(super) start: u64,
    pub(super) bytes: u64,
}

freed_by!(Memory, start, cuMemFree_v2);

impl Memory {
    pub(super) fn new(bytes: u64) -> Called<Memory> {
        let mut start = 0;
        call!(cuMemAlloc_v2(&mut start, bytes as usize)).map(|()| Memory { start, bytes })
    }

    pub(super) fn handle(&self) -> Called<Handle> {
        let mut handle = sys::CUipcMemHandle { reserved: [0; _] };
        call!(cuIpcGetMemHandle(&mut handle, self.start)).map(|()| zerocopy::transmute!(handle.reserved))
    }

    pub(super) fn read(&self) -> Called<Vec<u8>> {
        let mut bytes = vec![0u8; self.bytes as usize];
        call!(cuMemcpyDtoH_v2(bytes.as_mut_ptr().cast(), self.start, bytes.len())).map(|()| bytes)
    }
}

/// Device memory that another process has allocated.
pub(super) struct Imported(u64);

freed_by!(Imported, 0, cuIpcCloseMemHandle);

impl Imported {
    pub(super) fn open(handle: Handle) -> Called<Imported> {
        let handle = sys::CUipcMemHandle { reserved: zerocopy::transmute!(handle) };
        let flags = sys::CUipcMem_flags::CU_IPC_MEM_LAZY_ENABLE_PEER_ACCESS as u32;
        let mut start = 0;
        call!(cuIpcOpenMemHandle_v2(&mut start, handle, flags)).map(|()| Imported(start))
    }

    /// Sets the first `bytes` to `byte`, in the order of `stream`. The driver rejects a length beyond the allocation.
    pub(super) fn set(&self, byte: u8, bytes: usize, stream: &Stream) -> Called {
        call!(cuMemsetD8Async(self.0, byte, bytes, stream.0))
    }
}

/// Host memory that copies and kernels reach at the same address.
pub(super) struct Pinned {
    start: *mut c_void,
    bytes: usize,
}

freed_by!(Pinned, start, cuMemFreeHost);

impl Pinned {
    pub(super) fn new(bytes: usize) -> Called<Pinned> {
        let mut start = null_mut();
        // No flags: write-combined memory would be slow to read.
        call!(cuMemHostAlloc(&mut start, bytes, 0)).map(|()| Pinned { start, bytes })
    }

    pub(super) fn start(&self) -> u64 {
        self.start as u64
    }

    /// # Safety
    /// No unfinished work of a stream uses it.
    pub(super) unsafe fn bytes(&mut self) -> &mut [u8] {
        // SAFETY: the driver has mapped so many bytes, and the caller keeps the device away.
        unsafe { std::slice::from_raw_parts_mut(self.start.cast(), self.bytes) }
    }
}

/// A mapping of host memory that is pinned, so that kernels can access it.
pub(super) struct Registered {
    host: *mut c_void,
    /// Its address in kernels.
    pub(super) start: u64,
    pub(super) mapping: Arc<MmapRaw>,
}

freed_by!(Registered, host, cuMemHostUnregister);

impl Registered {
    pub(super) fn new(mapping: Arc<MmapRaw>) -> Called<Registered> {
        let host = mapping.as_mut_ptr().cast::<c_void>();
        call!(cuMemHostRegister_v2(host, mapping.len(), sys::CU_MEMHOSTREGISTER_DEVICEMAP))?;
        let mut registered = Registered { host, start: 0, mapping };
        call!(cuMemHostGetDevicePointer_v2(&mut registered.start, host, 0))?;
        Ok(registered)
    }
}

/// Loaded kernels.
pub(super) struct Module(sys::CUmodule);

freed_by!(Module, 0, cuModuleUnload);

/// One of them, for as long as its module is loaded.
pub(super) struct Function(sys::CUfunction, &'static CStr);

impl Module {
    pub(super) fn load(ptx: &CStr) -> Called<Module> {
        let mut module = null_mut();
        call!(cuModuleLoadData(&mut module, ptx.as_ptr().cast())).map(|()| Module(module))
    }

    pub(super) fn function(&self, name: &'static CStr) -> Called<Function> {
        let mut function = null_mut();
        call!(cuModuleGetFunction(&mut function, self.0, name.as_ptr())).map(|()| Function(function, name))
    }
}

/// A point in a stream.
pub(super) struct Event(sys::CUevent);

freed_by!(Event, 0, cuEventDestroy_v2);

impl Event {
    pub(super) fn new(is_timed: bool) -> Called<Event> {
        let flags = if is_timed { 0 } else { sys::CUevent_flags::CU_EVENT_DISABLE_TIMING as u32 };
        let mut event = null_mut();
        call!(cuEventCreate(&mut event, flags)).map(|()| Event(event))
    }

    /// Creates an event that another process can record, and the handle by which that process opens it.
    pub(super) fn interprocess() -> Called<(Event, Handle)> {
        use sys::CUevent_flags::{CU_EVENT_DISABLE_TIMING, CU_EVENT_INTERPROCESS};
        let mut event = null_mut();
        call!(cuEventCreate(&mut event, CU_EVENT_INTERPROCESS as u32 | CU_EVENT_DISABLE_TIMING as u32))?;
        let event = Event(event);
        let mut handle = sys::CUipcEventHandle { reserved: [0; _] };
        call!(cuIpcGetEventHandle(&mut handle, event.0))?;
        Ok((event, zerocopy::transmute!(handle.reserved)))
    }

    /// Opens an event that another process has created.
    pub(super) fn import(handle: Handle) -> Called<Event> {
        let handle = sys::CUipcEventHandle { reserved: zerocopy::transmute!(handle) };
        let mut event = null_mut();
        call!(cuIpcOpenEventHandle(&mut event, handle)).map(|()| Event(event))
    }

    pub(super) fn is_reached(&self) -> Called<bool> {
        match call!(cuEventQuery(self.0)) {
            Err(failed) if failed.is(CUresult::CUDA_ERROR_NOT_READY) => Ok(false),
            queried => queried.map(|()| true),
        }
    }

    pub(super) fn since(&self, earlier: &Event) -> Called<Duration> {
        let mut ms = 0.0;
        call!(cuEventElapsedTime(&mut ms, earlier.0, self.0))?;
        Ok(Duration::try_from_secs_f32(ms / 1e3).unwrap_or_default())
    }
}

/// Work that the device does in order, while the host goes on.
pub(super) struct Stream(sys::CUstream);

freed_by!(Stream, 0, cuStreamDestroy_v2);

impl Stream {
    pub(super) fn new() -> Called<Stream> {
        let mut stream = null_mut();
        call!(cuStreamCreate(&mut stream, sys::CUstream_flags::CU_STREAM_NON_BLOCKING as u32))
            .map(|()| Stream(stream))
    }

    pub(super) fn record(&self, event: &Event) -> Called {
        call!(cuEventRecord(event.0, self.0))
    }

    pub(super) fn wait_for(&self, event: &Event) -> Called {
        call!(cuStreamWaitEvent(self.0, event.0, 0))
    }

    /// Writes zeros to the first bytes, and waits for that.
    pub(super) fn clear(&self, memory: &Memory, bytes: u64) -> Called {
        call!(cuMemsetD8Async(memory.start, 0, bytes.min(memory.bytes) as usize, self.0))?;
        call!(cuStreamSynchronize(self.0))
    }

    /// How long the device takes to copy the first half to the second.
    pub(super) fn time_copy(&self, memory: &Memory) -> Called<Duration> {
        let (begun, ended, half) = (Event::new(true)?, Event::new(true)?, memory.bytes / 2);
        self.record(&begun)?;
        call!(cuMemcpyDtoDAsync_v2(memory.start + half, memory.start, half as usize, self.0))?;
        self.record(&ended)?;
        call!(cuStreamSynchronize(self.0))?;
        ended.since(&begun)
    }

    /// # Safety
    /// Both have so many bytes, and outlive the copy.
    pub(super) unsafe fn upload(&self, from: &Pinned, to: &Memory, bytes: usize) -> Called {
        call!(cuMemcpyHtoDAsync_v2(to.start, from.start, bytes, self.0))
    }

    /// # Safety
    /// Both have so many bytes, and outlive the copy.
    pub(super) unsafe fn download(&self, from: &Memory, to: &Pinned, bytes: usize) -> Called {
        call!(cuMemcpyDtoHAsync_v2(to.start, from.start, bytes, self.0))
    }

    /// # Safety
    /// The parameters are the kernel's, and the memory that it reaches by them outlives it.
    pub(super) unsafe fn launch<const N: usize>(
        &self,
        kernel: &Function,
        (blocks, threads): (u32, u32),
        parameters: [&[u8]; N],
    ) -> Called {
        let mut parameters = parameters.map(|bytes| bytes.as_ptr().cast_mut().cast::<c_void>());
        let launched = call!(cuLaunchKernel(
            kernel.0,
            blocks,
            1,
            1,
            threads,
            1,
            1,
            0,
            self.0,
            parameters.as_mut_ptr(),
            null_mut()
        ));
        launched.map_err(|failed| Failed { function: kernel.1.to_str().unwrap_or(failed.function), ..failed })
    }
}
