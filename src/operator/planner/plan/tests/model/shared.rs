//! Copy-on-write fields. An exploration keeps many copies of a world, and this stores their common parts once.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// A part of a world that its copies share until one of them changes it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::plan::tests) struct Shared<T>(Arc<T>);

impl<T: PartialEq> Shared<T> {
    /// Sets the value. An unchanged value stays shared.
    pub(super) fn set(&mut self, value: T) {
        if *self.0 != value {
            self.0 = Arc::new(value);
        }
    }
}

impl<T> From<T> for Shared<T> {
    fn from(value: T) -> Self {
        Self(Arc::new(value))
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;
    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T: Clone> DerefMut for Shared<T> {
    fn deref_mut(&mut self) -> &mut T {
        Arc::make_mut(&mut self.0)
    }
}
