//! File systems for stores, some in memory and some on images in files.
//!
//! They are mounted in the mount namespace of this process. However the process ends, the mounts
//! and loop devices go with it. So it leaves only an empty directory, and several runs do not see
//! each other.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tetralog_core::fs::{DiskFs, Fs, OpenMode};

/// The environment variable that is set within the namespace.
const INSIDE: &str = "TETRALOG_STRESS_NAMESPACE";
/// The maximum memory of all file systems together.
const MEMORY_MIB: u64 = 2048;

/// The directory that holds all mounts. It is itself a file system in memory.
#[derive(Debug)]
pub struct Mounts {
    base: Mount,
}

/// A mounted file system.
#[derive(Debug)]
pub struct Mount {
    path: PathBuf,
    mounted: bool,
}

/// An ext4 file system that is not mounted.
#[derive(Debug)]
pub struct Image {
    file: PathBuf,
    mount_path: PathBuf,
}

/// The command that runs this process again within a namespace; `None` if it is in one.
///
/// # Errors
/// The reason why there can be no namespace.
pub fn in_namespace() -> Result<Option<Command>, String> {
    if std::env::var_os(INSIDE).is_some() {
        return Ok(None);
    }
    let unshare = ["--mount", "--propagation", "private"];
    tool("unshare", &[&unshare[..], &["true"]].concat())?;
    let program = std::env::current_exe().map_err(|error| error.to_string())?;
    let mut command = Command::new("unshare");
    command.args(unshare).arg(program).args(std::env::args_os().skip(1)).env(INSIDE, "1");
    Ok(Some(command))
}

impl Mounts {
    /// Creates the directory for mounts, and checks that everything needed works by mounting an image.
    pub fn new() -> Result<Self, String> {
        let path = std::env::temp_dir().join("tetralog-stress");
        let mounts = Self { base: tmpfs(path, MEMORY_MIB)? };
        mounts.image(mounts.path(), "tried", 16)?.mount()?.unmount()?;
        Ok(mounts)
    }

    /// The directory of the file system in memory.
    pub fn path(&self) -> &Path {
        &self.base.path
    }

    /// Mounts another file system in memory.
    pub fn memory(&self, name: &str, mib: u64) -> Result<Mount, String> {
        tmpfs(self.path().join(name), mib)
    }

    /// Creates an ext4 file system in a file within a directory. The file takes space only as it is
    /// written.
    pub fn image(&self, within: &Path, name: &str, mib: u64) -> Result<Image, String> {
        let file = within.join(format!("{name}.img"));
        let size = format!("{mib}M");
        // An earlier file with this name is not in use any more.
        let _ = DiskFs.remove(&file);
        let layout = ["-q", "-m", "0", "-b", "4096", "-N", "1024", "-J", "size=4"];
        tool("mkfs.ext4", &[&layout[..], &[text(&file)?, &size]].concat())?;
        Ok(Image { file, mount_path: self.path().join(name) })
    }
}

impl Image {
    /// Mounts the file system through a loop device, which is released when it is unmounted.
    pub fn mount(&self) -> Result<Mount, String> {
        mount(&["-t", "ext4", "-o", "loop", text(&self.file)?], self.mount_path.clone())
    }

    /// Copies the file of the image as it is now. The copy is mounted in the same place.
    pub fn copy(&self) -> Result<Self, String> {
        let file = self.file.with_extension("copy.img");
        std::fs::copy(&self.file, &file).map_err(|error| format!("the image: {error}"))?;
        Ok(Self { file, mount_path: self.mount_path.clone() })
    }

    /// Makes the loop device of a mounted image write each page separately. If its file has space for
    /// only a part of a larger write, the kernel's loop driver reports success.
    pub fn write_pages_alone(&self) -> Result<(), String> {
        let context = |error: std::io::Error| format!("the loop device: {error}");
        for entry in std::fs::read_dir("/sys/block").map_err(context)? {
            let device = entry.map_err(context)?.path();
            let backing = std::fs::read_to_string(device.join("loop/backing_file"));
            if backing.is_ok_and(|file| Path::new(file.trim_end()) == self.file) {
                let file = DiskFs.open(&device.join("queue/max_sectors_kb"), OpenMode::Write);
                return file.and_then(|file| file.write_at(b"4", 0)).map_err(context);
            }
        }
        Err("there is no loop device for it".to_owned())
    }
}

impl Mount {
    /// The directory on which it is mounted.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Changes the size of a file system in memory.
    pub fn resize(&self, mib: u64) -> Result<(), String> {
        let options = format!("remount,size={mib}m");
        tool("mount", &["-o", &options, text(&self.path)?])
    }

    /// Unmounts the file system, which must not be in use any more.
    pub fn unmount(mut self) -> Result<(), String> {
        self.mounted = false;
        let path = text(&self.path)?.to_owned();
        let mut tried = tool("umount", &[&path]);
        for _ in 0..20 {
            if tried.is_ok() {
                break;
            }
            // The kernel may still be closing the files of a killed process.
            std::thread::sleep(Duration::from_millis(50));
            tried = tool("umount", &[&path]);
        }
        tried
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        if self.mounted {
            let _ = text(&self.path).and_then(|path| tool("umount", &["--lazy", path]));
        }
    }
}

fn tmpfs(path: PathBuf, mib: u64) -> Result<Mount, String> {
    mount(&["-t", "tmpfs", "-o", &format!("size={mib}m"), "tetralog-stress"], path)
}

fn mount(what: &[&str], path: PathBuf) -> Result<Mount, String> {
    std::fs::create_dir_all(&path).map_err(|error| format!("{}: {error}", path.display()))?;
    tool("mount", &[what, &[text(&path)?]].concat())?;
    Ok(Mount { path, mounted: true })
}

fn text(path: &Path) -> Result<&str, String> {
    path.to_str().ok_or_else(|| format!("{} is not valid UTF-8", path.display()))
}

/// Runs a tool of the system.
fn tool(program: &str, arguments: &[&str]) -> Result<(), String> {
    let output = Command::new(program)
        .args(arguments)
        .output()
        .map_err(|error| format!("{program}: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let message = String::from_utf8_lossy(&output.stderr);
    Err(format!("{program} {}: {}", arguments.join(" "), message.trim()))
}
