//! The cryptography behind all TLS connections.

use rustls::crypto::{CryptoProvider, ring};

/// Returns the provider for every TLS configuration. It also gives access to the operating system's random numbers.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but aws-lc would be a second crypto library"
)]
pub fn crypto_provider() -> CryptoProvider {
    ring::default_provider()
}
