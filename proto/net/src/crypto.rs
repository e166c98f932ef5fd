//! The cryptography behind all TLS connections, and secure random numbers.

use rustls::crypto::{CryptoProvider, GetRandomFailed, ring};

/// Returns the provider for every TLS configuration.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but aws-lc would be a second crypto library"
)]
pub fn crypto_provider() -> CryptoProvider {
    ring::default_provider()
}

/// Fills `bytes` with random numbers from the operating system.
///
/// # Errors
/// Fails if the operating system provides none.
pub fn fill_random(bytes: &mut [u8]) -> Result<(), GetRandomFailed> {
    crypto_provider().secure_random.fill(bytes)
}
