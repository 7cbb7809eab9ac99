//! An empty replacement for `rmqtt-utils`. `rmqtt-codec` never calls it, and the original adds `regex` to the build.
