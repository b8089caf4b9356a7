//! An [upgrade](super::node_upgrade) the other way: to an older release, on data that a newer one
//! has written.

pub(crate) const ABOUT: &str =
    "restart servers one at a time on an older release, keeping their data";

pub(crate) type NodeDowngrade = super::node_upgrade::OtherRelease<false>;
