//! The driver's functions with cudarc's parameters, and a number as their result: a newer driver has codes that cudarc's
//! enum lacks.

use cudarc::driver::sys::CUresult;
use libloading::Library;
use std::sync::OnceLock;

/// All that is called. They are looked for before any is.
pub(super) const FUNCTIONS: &str = "cuInit cuDriverGetVersion cuDeviceGetCount cuDeviceGet cuDeviceGetName \
    cuDeviceGetAttribute cuDeviceGetPCIBusId cuDevicePrimaryCtxRetain cuDevicePrimaryCtxRelease_v2 cuCtxSetCurrent \
    cuCtxSynchronize cuMemGetInfo_v2 cuMemAlloc_v2 cuMemFree_v2 cuMemHostAlloc cuMemFreeHost cuMemsetD8Async \
    cuMemcpyHtoDAsync_v2 cuMemcpyDtoHAsync_v2 cuMemcpyDtoDAsync_v2 cuMemcpyDtoH_v2 cuModuleLoadData cuModuleUnload \
    cuModuleGetFunction cuLaunchKernel cuStreamCreate cuStreamDestroy_v2 cuStreamSynchronize cuStreamWaitEvent \
    cuEventCreate cuEventDestroy_v2 cuEventRecord cuEventQuery cuEventElapsedTime cuIpcGetMemHandle cuIpcOpenMemHandle_v2 \
    cuIpcCloseMemHandle cuIpcGetEventHandle cuIpcOpenEventHandle cuGetErrorName cuGetErrorString \
    cuMemHostRegister_v2 cuMemHostGetDevicePointer_v2 cuMemHostUnregister";

/// Returns the installed driver. cudarc's own loader prefers `libcuda.so`, which may be the CUDA toolkit's stub.
pub(super) fn library() -> Option<&'static Library> {
    static LIBRARY: OnceLock<Option<Library>> = OnceLock::new();
    // SAFETY: Loading runs only the initializers of the system's driver.
    LIBRARY.get_or_init(|| unsafe { Library::new("libcuda.so.1") }.ok()).as_ref()
}

/// Returns the address of a function, if the driver has it.
pub(super) fn find(name: &str) -> Option<usize> {
    // SAFETY: Only the address is read.
    unsafe { library()?.get::<usize>(name) }.ok().map(|address| *address)
}

/// Returns the address of one of [`FUNCTIONS`].
pub(super) fn address(name: &str) -> usize {
    debug_assert!(FUNCTIONS.contains(name));
    find(name).expect("it was looked for")
}

/// A function as cudarc declares it.
pub(super) trait Declared {
    type Foreign;

    /// # Safety
    /// The driver has this function at the address.
    unsafe fn at(self, address: usize) -> Self::Foreign;
}

macro_rules! declared {
    ($(($($parameter:ident)*))*) => {$(
        impl<$($parameter),*> Declared for unsafe fn($($parameter),*) -> CUresult {
            type Foreign = unsafe extern "C" fn($($parameter),*) -> u32;

            unsafe fn at(self, address: usize) -> Self::Foreign {
                // SAFETY: the caller's promise; the result is 32 bits either way.
                unsafe { std::mem::transmute::<usize, Self::Foreign>(address) }
            }
        }
    )*};
}

declared! { () (A) (A B) (A B C) (A B C D) (A B C D E F G H I J K) }
