//! An [upgrade](super::node_upgrade) the other way: to an older release, on data that a newer one
//! has written.

pub(crate) const ABOUT: &str =
    "start servers again as an older release, one after another, data kept";

pub(crate) type NodeDowngrade = super::node_upgrade::OtherRelease<false>;
