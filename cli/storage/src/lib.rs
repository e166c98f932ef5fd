//! Directories on disk and in object storage (S3, Google Cloud Storage, Azure), behind one blocking interface.
//!
//! ```text
//! path or URL -> location.rs -> directory.rs -> the file system
//!                                     '-------> bucket.rs, upload.rs, download.rs -> `object_store`, set up by provider/
//! ```
//! Memory does not grow with the size of a file, every request has a time limit, and no error contains a credential. This crate
//! does not know what the files contain.

mod bucket;
mod directory;
mod download;
mod error;
mod location;
mod provider;
mod task;
mod upload;

pub use directory::{Directory, Listing, Reader, Writer};
pub use task::Interrupt;
