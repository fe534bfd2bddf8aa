//! Statics of which each process has its own, also in the simulation, where several share one address space.

use std::sync::OnceLock;

use crate::simulated::world;

/// A static that is made at its first use.
#[derive(Debug)]
pub struct PerProcess<T> {
    value: OnceLock<T>,
    make: fn() -> T,
}

impl<T: Send + Sync> PerProcess<T> {
    /// A static that `make` initialises.
    pub const fn new(make: fn() -> T) -> Self {
        Self { value: OnceLock::new(), make }
    }

    /// The value.
    pub fn get(&'static self) -> &'static T {
        let Some(world) = world() else { return self.value.get_or_init(self.make) };
        let key = std::ptr::from_ref(self).addr();
        let value = world.local(key, &|| Box::leak(Box::new((self.make)())));
        value.downcast_ref().expect("a static has one type")
    }
}
