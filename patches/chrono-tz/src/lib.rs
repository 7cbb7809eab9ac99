//! Empty on purpose: `display-more` depends on this crate and uses nothing of it. The original generates and compiles
//! all time zones.
