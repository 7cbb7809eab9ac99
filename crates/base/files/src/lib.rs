//! Small files: [`durable`] writes them crash-safely, and [`text`] reads text in the encodings that
//! editors use.

pub mod data_directory;
pub mod durable;
pub mod text;
