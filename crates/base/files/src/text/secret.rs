//! Checks the permissions of a secret file. Access is allowed for the file's owner, and for the user and groups of this
//! process. Kubernetes mounts secrets with group access.

use std::fs::{File, Metadata};
use std::os::unix::fs::MetadataExt as _;

use rustix::process::{getegid, geteuid, getgroups};
use thiserror::Error;

const GROUP: u32 = 0o070;
const OTHERS: u32 = 0o007;

/// The extended attribute in which Linux keeps a POSIX access control list (ACL), and the tags of its entries.
const ACL_ATTRIBUTE: &str = "system.posix_acl_access";
const ACL_USER: u16 = 2;
const ACL_OWNING_GROUP: u16 = 4;
const ACL_GROUP: u16 = 8;
/// Enough for 127 entries. A longer ACL is ignored.
const ACL_BYTES_MAX: usize = 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum ExposedFileError {
    /// The file is accessible to every user of the machine.
    #[error(
        "every user of this machine may use the file (mode {mode:04o}): run chmod 600 on it; \
         for a Kubernetes secret set defaultMode to 0440"
    )]
    ToAll { mode: u32 },
    /// The file is accessible to a group that the process does not belong to.
    #[error(
        "group {group} may use the file (mode {mode:04o}), and this process does not belong to that \
         group: run chmod 600 on it; for a Kubernetes secret set fsGroup"
    )]
    ToGroup { mode: u32, group: u32 },
    /// The file's ACL grants access to another user or group.
    #[error(
        "the file's access control list lets {kind} {id} use it, and this process does not run as that {kind}: run \
         setfacl -m {kind}:{entry}:- on it",
        entry = if *is_owning_group { String::new() } else { id.to_string() }
    )]
    ByAcl {
        /// `user` or `group`.
        kind: &'static str,
        id: u32,
        /// True for the file's owning group, whose ACL entry has no id.
        is_owning_group: bool,
    },
}

/// Rejects a file that is accessible to anyone but its owner and this process's user and groups.
pub(crate) fn check(file: &File, metadata: &Metadata) -> Result<(), ExposedFileError> {
    let is_own = |group| {
        let others = getgroups().unwrap_or_default();
        getegid().as_raw() == group || others.iter().any(|own| own.as_raw() == group)
    };
    let mode = metadata.mode() & 0o7777;
    let group = metadata.gid();
    let verdict = check_mode(mode, group, is_own);
    let mut acl = [0; ACL_BYTES_MAX];
    if let Err(ExposedFileError::ToGroup { .. }) = verdict
        && let Ok(length) = rustix::fs::fgetxattr(file, ACL_ATTRIBUTE, &mut acl[..])
        && let Some(entries) = acl.get(4..length)
    {
        let users = [0, metadata.uid(), geteuid().as_raw()];
        return check_acl(entries, mode, group, &users, is_own);
    }
    verdict
}

/// Checks the entries of an ACL. With an ACL, the group bits of the mode are only a mask for its entries.
fn check_acl(
    entries: &[u8],
    mode: u32,
    group: u32,
    users: &[u32],
    is_own: impl Fn(u32) -> bool,
) -> Result<(), ExposedFileError> {
    let mask = (mode & GROUP) >> 3;
    for &[tag_0, tag_1, rights, _, id @ ..] in entries.as_chunks::<8>().0 {
        let tag = u16::from_le_bytes([tag_0, tag_1]);
        let id = u32::from_le_bytes(id);
        let (kind, id) = match tag {
            _ if u32::from(rights) & mask == 0 => continue,
            ACL_USER if !users.contains(&id) => ("user", id),
            ACL_GROUP if !is_own(id) => ("group", id),
            ACL_OWNING_GROUP if !is_own(group) => ("group", group),
            _ => continue,
        };
        return Err(ExposedFileError::ByAcl {
            kind,
            id,
            is_owning_group: tag == ACL_OWNING_GROUP,
        });
    }
    Ok(())
}

fn check_mode(
    mode: u32,
    group: u32,
    is_own: impl FnOnce(u32) -> bool,
) -> Result<(), ExposedFileError> {
    if mode & OTHERS != 0 {
        Err(ExposedFileError::ToAll { mode })
    } else if mode & GROUP != 0 && !is_own(group) {
        Err(ExposedFileError::ToGroup { mode, group })
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_may_be_readable_only_by_its_owner_and_the_process_group() {
        let cases = [
            (0o600, 5, true),
            (0o400, 5, true),
            (0o440, 7, true),
            (0o640, 7, true),
            (0o640, 5, false),
            (0o604, 7, false),
            (0o644, 7, false),
            (0o602, 7, false),
        ];
        for (mode, group, expected) in cases {
            let judged = check_mode(mode, group, |group| group == 7);
            assert_eq!(judged.is_ok(), expected, "{mode:o} of group {group}");
        }
    }

    #[test]
    fn an_acl_may_name_the_user_and_the_groups_of_the_process() {
        // Columns: mode, one ACL entry (tag, rights, id), expected advice. The process is user 3 in group 7.
        let rows = [
            (0o440, ACL_USER, 4, 3, None),
            (0o440, ACL_GROUP, 4, 7, None),
            (0o440, ACL_OWNING_GROUP, 0, u32::MAX, None),
            (0o440, ACL_USER, 2, 9, None),
            (0o440, ACL_USER, 4, 9, Some("-m user:9:-")),
            (0o460, ACL_GROUP, 2, 9, Some("-m group:9:-")),
            (0o440, ACL_OWNING_GROUP, 4, u32::MAX, Some("-m group::-")),
        ];
        for (mode, tag, rights, id, advice) in rows {
            let entry = [&tag.to_le_bytes()[..], &[rights, 0], &id.to_le_bytes()].concat();
            match (check_acl(&entry, mode, 5, &[3], |it| it == 7), advice) {
                (Ok(()), None) => {}
                (Err(error), Some(advice)) if error.to_string().contains(advice) => {}
                (verdict, _) => panic!("{entry:?}: {verdict:?}"),
            }
        }
    }

    #[test]
    fn the_refusal_says_what_to_change() {
        let message = |mode, group| check_mode(mode, group, |_| false).unwrap_err().to_string();
        assert!(
            message(0o644, 5).contains("mode 0644"),
            "{}",
            message(0o644, 5)
        );
        let group = message(0o640, 5);
        assert!(
            group.starts_with("group 5") && group.contains("chmod 600"),
            "{group}"
        );
    }
}
