//! The entry point of the container image, which does what the script in Redis's image does.
//!
//! The container starts as root, because a volume may belong to any user: to Redis's, to ours, or to root if Docker has just
//! created it. The process becomes that user before it starts a thread or opens a port. Outside the image, nothing here applies.

use anyhow::{Context, anyhow};
use predis_cli_common::failure::Failure;
use rustix::process::{Gid, Uid, geteuid, getgroups};
use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};
use std::ffi::OsString;
use std::os::unix::fs::{MetadataExt, lchown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::{env, fs::File, io, io::Read, process::Command};

/// The variable that only the image sets. It has the id of the user for a directory that belongs to root.
pub(crate) const USER_VARIABLE: &str = "PREDIS_IMAGE_USER";

/// The names under which this program takes a container's whole command.
const ENTRY_POINTS: [&str; 2] = ["predis", "docker-entrypoint.sh"];

/// The extensions and names of what a server has to write in its directory.
const DATA_EXTENSIONS: [&str; 3] = ["aof", "predis", "rdb"];
const APPEND_ONLY_DIR: &str = "appendonlydir";

#[derive(Clone, Copy)]
struct User {
    uid: u32,
    gid: u32,
}

/// Replaces this process by the container's command if that is a shell or a script. `args` begins with the program's name.
pub(crate) fn exec_other_program(args: &[OsString]) -> Result<(), Failure> {
    let [own_name, program, rest @ ..] = args else { return Ok(()) };
    let is_entry_point =
        Path::new(own_name).file_name().is_some_and(|name| ENTRY_POINTS.iter().any(|known| name == *known));
    let path = Path::new(program);
    if env::var_os(USER_VARIABLE).is_none()
        || !is_entry_point
        || !(program == "sh" || path.is_absolute() && is_program(path))
    {
        return Ok(());
    }
    let error = Command::new(program).args(rest).exec();
    Err(Failure::failed(anyhow!("cannot execute {}: {error}", path.display())))
}

/// Looks at the content, because a mounted configuration file often has the mode of a program.
fn is_program(path: &Path) -> bool {
    let mut start = [0; 4];
    let is_read = path.is_file() && File::open(path).and_then(|mut file| file.read_exact(&mut start)).is_ok();
    is_read && (start.starts_with(b"#!/") || start == *b"\x7fELF")
}

/// Makes a command other than a server run as the user who owns the image's data directory.
pub(crate) fn leave_root() -> Result<(), Failure> {
    let dir = PathBuf::from(env::var_os("PREDIS_DATA_DIR").unwrap_or_default());
    user_for(&dir)?.map_or(Ok(()), switch_to)
}

/// Makes a server run as the owner of its directory. If that is root, the directory is given to the image's user.
pub(crate) fn leave_root_for_server(dir: &Path) -> Result<(), Failure> {
    let Some(user) = user_for(dir)? else { return Ok(()) };
    // If this fails, as on a read-only volume, the server says later what it cannot write.
    let _ = take_over(dir, user);
    switch_to(user)
}

/// Returns the user as whom to work in a directory, or `None` if the process is to stay as it is.
fn user_for(dir: &Path) -> Result<Option<User>, Failure> {
    let Some(text) = env::var_os(USER_VARIABLE).filter(|_| geteuid().is_root()) else { return Ok(None) };
    let default = text.to_str().and_then(|text| text.parse().ok()).filter(|id| (1..u32::MAX).contains(id));
    let default =
        default.ok_or_else(|| Failure::usage(anyhow!("{USER_VARIABLE}: must be a user id other than 0")))?;
    let owner = dir.ancestors().find_map(|dir| dir.metadata().ok()).filter(|metadata| metadata.uid() != 0);
    Ok(Some(owner.map_or(User { uid: default, gid: default }, |owner| User {
        uid: owner.uid(),
        gid: if owner.gid() == 0 { owner.uid() } else { owner.gid() },
    })))
}

/// Gives `user` the directory and the data files in it, such as a `dump.rdb` that `docker cp` has put there.
fn take_over(dir: &Path, user: User) -> io::Result<()> {
    let dir = dir.canonicalize()?;
    // A configuration may say `dir /`.
    if dir.parent().is_none() {
        return Ok(());
    }
    give(&dir, user)?;
    for entry in dir.read_dir()? {
        let path = entry?.path();
        let has_extension =
            path.extension().is_some_and(|given| DATA_EXTENSIONS.iter().any(|known| given == *known));
        if has_extension || path.ends_with(APPEND_ONLY_DIR) {
            give_recursively(&path, user)?;
        }
    }
    Ok(())
}

fn give(path: &Path, user: User) -> io::Result<()> {
    let metadata = path.symlink_metadata()?;
    // A second link could be a file from outside the directory.
    if metadata.uid() != user.uid && (metadata.is_dir() || metadata.is_file() && metadata.nlink() == 1) {
        lchown(path, Some(user.uid), Some(user.gid))?;
    }
    Ok(())
}

/// Does not follow symbolic links.
fn give_recursively(path: &Path, user: User) -> io::Result<()> {
    if path.symlink_metadata()?.is_dir() {
        path.read_dir()?.try_for_each(|entry| give_recursively(&entry?.path(), user))?;
    }
    give(path, user)
}

/// Gives up root for good. Groups from `--group-add` stay, because a GPU may need them.
fn switch_to(User { uid, gid }: User) -> Result<(), Failure> {
    let switch = || {
        // These system calls affect only the calling thread.
        let thread_count = std::fs::read_dir("/proc/self/task").map_or(1, Iterator::count);
        assert_eq!(thread_count, 1, "root is given up before any thread starts");
        let groups: Vec<Gid> = getgroups()?.into_iter().filter(|group| !group.is_root()).collect();
        set_thread_groups(&groups)?;
        let gid = Gid::from_raw(gid);
        set_thread_res_gid(gid, gid, gid)?;
        let uid = Uid::from_raw(uid);
        set_thread_res_uid(uid, uid, uid)
    };
    switch().map_err(io::Error::from).with_context(|| {
        format!(
            "Predis does not run as root, and cannot become user {uid}. Start the container with --user {uid}:{gid}, or with the \
             capabilities SETUID and SETGID"
        )
    }).map_err(Failure::failed)
}
