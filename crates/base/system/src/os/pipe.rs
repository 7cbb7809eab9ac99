//! Pipes and the standard input of child processes: the calls that only Linux has, and their portable fallbacks.

#[cfg(target_os = "linux")]
pub use self::linux::{pipe_capacity, standard_input, unread_bytes};
#[cfg(not(target_os = "linux"))]
pub use self::portable::{pipe_capacity, standard_input, unread_bytes};

#[cfg(target_os = "linux")]
mod linux {
    use std::fs::File;
    use std::io::{self, Seek as _, Write as _};
    use std::os::fd::OwnedFd;

    use rustix::fs::{MemfdFlags, memfd_create};

    /// Returns an in-memory file with `bytes`, for use as a child's standard input. Unlike with a pipe, nothing blocks
    /// if the child does not read it.
    pub fn standard_input(bytes: &[u8]) -> io::Result<OwnedFd> {
        let mut file = File::from(memfd_create("hark-message", MemfdFlags::CLOEXEC)?);
        file.write_all(bytes)?;
        file.rewind()?;
        Ok(file.into())
    }

    pub fn pipe_capacity(pipe: &File) -> Option<usize> {
        rustix::pipe::fcntl_getpipe_size(pipe).ok()
    }

    /// Returns how many bytes are in a pipe, given its write end.
    pub fn unread_bytes(pipe: &File) -> io::Result<u64> {
        Ok(rustix::io::ioctl_fionread(pipe)?)
    }
}

#[cfg(any(test, not(target_os = "linux")))]
#[cfg_attr(
    target_os = "linux",
    expect(unreachable_pub, reason = "only tests use it on Linux")
)]
mod portable {
    use std::fs::File;
    use std::io::{self, Write as _};
    use std::os::fd::OwnedFd;

    /// Returns a pipe that a thread fills with `bytes`. A temporary file would put decrypted sealed messages on the
    /// disk.
    pub fn standard_input(bytes: &[u8]) -> io::Result<OwnedFd> {
        let (from, mut to) = io::pipe()?;
        let bytes = bytes.to_vec();
        // Ignore errors: the child may exit without reading all its input.
        std::thread::Builder::new().spawn(move || drop(to.write_all(&bytes)))?;
        Ok(from.into())
    }

    /// Returns `None`: POSIX has no call for it.
    pub const fn pipe_capacity(_: &File) -> Option<usize> {
        None
    }

    /// Returns how many bytes are in a pipe, given its write end. On macOS, `FIONREAD` reports 0 for the write end, and
    /// the file size has the count instead.
    pub fn unread_bytes(pipe: &File) -> io::Result<u64> {
        let by_ioctl = rustix::io::ioctl_fionread(pipe).unwrap_or(0);
        Ok(pipe.metadata()?.len().max(by_ioctl))
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::{self, Write as _};
    use std::os::fd::OwnedFd;

    use super::*;

    #[test]
    fn a_command_reads_its_whole_message() {
        let message = "larger than a pipe\0".repeat(20_000);
        for open in [standard_input, portable::standard_input] {
            let input = File::from(open(message.as_bytes()).unwrap());
            assert!(io::read_to_string(input).unwrap() == message);
        }
    }

    #[test]
    fn the_write_end_of_a_pipe_counts_unread_bytes() {
        let (_from, to) = io::pipe().unwrap();
        let mut to = File::from(OwnedFd::from(to));
        to.write_all(b"12345").unwrap();
        for count in [unread_bytes, portable::unread_bytes] {
            assert_eq!(count(&to).unwrap(), 5);
        }
        for capacity in [pipe_capacity, portable::pipe_capacity] {
            assert!(capacity(&to).is_none_or(|bytes| bytes >= 4096));
        }
    }
}
