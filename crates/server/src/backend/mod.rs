//! The two back ends.

pub(crate) mod embedded;
pub(crate) mod upstream;
