//! What all subcommands of `predis` share: failures and exit statuses, output, logging, signals and key files.

pub mod addresses;
pub mod duration;
pub mod failure;
pub mod home;
pub mod key_file;
pub mod logging;
pub mod model_file;
pub mod output;
pub mod pem_file;
pub mod runtime;
pub mod stop;
pub mod token;
