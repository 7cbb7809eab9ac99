//! Adapts the seeded random generator to the trait that foca requires.

use std::convert::Infallible;

use model::Rng;
use rand_core::TryRng;

#[derive(Debug, Clone)]
pub(super) struct FocaRng(pub(super) Rng);

impl TryRng for FocaRng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok((self.0.next() >> 32) as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(self.0.next())
    }

    fn try_fill_bytes(&mut self, to: &mut [u8]) -> Result<(), Infallible> {
        self.0.fill(to);
        Ok(())
    }
}
