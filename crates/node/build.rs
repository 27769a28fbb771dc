//! Links the addon for Node.js. On Linux with glibc, it also makes sure that the addon loads with the oldest
//! glibc that Node.js supports.

use std::{env, error::Error, fs, process::Command};

/// Functions that glibc has moved to its main library, with their old libraries and versions.
///
/// The moves came with glibc 2.32 and 2.34. An addon that is linked against the old libraries loads
/// with any glibc, but one that is linked against the main library needs a new one.
const MOVED: [(&str, &str, &[&str]); 3] = [
    (
        "libpthread.so.0",
        "GLIBC_2.2.5",
        &[
            "pthread_attr_getguardsize",
            "pthread_attr_getstack",
            "pthread_attr_setstacksize",
            "pthread_create",
            "pthread_detach",
            "pthread_getattr_np",
            "pthread_join",
            "pthread_key_create",
            "pthread_key_delete",
            "pthread_setspecific",
        ],
    ),
    ("libpthread.so.0", "GLIBC_2.12", &["pthread_setname_np"]),
    ("libdl.so.2", "GLIBC_2.2.5", &["dladdr", "dlopen", "dlsym"]),
];

/// Creates stub libraries with the old names and symbol versions, in a folder that the linker searches first.
/// At run time the addon finds the real libraries instead.
#[expect(clippy::disallowed_methods, reason = "files of the build, not of a store")]
fn link_old_libraries() -> Result<(), Box<dyn Error>> {
    let folder = env::var("OUT_DIR")?;
    let compiler = env::var("RUSTC_LINKER").unwrap_or_else(|_| "cc".to_owned());
    // On arm64, the oldest symbol version of glibc is 2.17.
    let is_newer = env::var("CARGO_CFG_TARGET_ARCH")? == "aarch64";
    for library in ["libpthread.so.0", "libdl.so.2"] {
        let mut code = String::new();
        let mut versions = String::new();
        for (_, version, functions) in MOVED.iter().filter(|row| row.0 == library) {
            for function in *functions {
                code.extend(["void ", function, "(void) {}\n"]);
            }
            versions.extend([version, " { ", &functions.join("; "), "; };\n"]);
        }
        if is_newer {
            "GLIBC_2.17 { *; };".clone_into(&mut versions);
        }
        let path = format!("{folder}/{}", library.trim_end_matches(|end| end != 'o'));
        fs::write(format!("{path}.c"), code)?;
        fs::write(format!("{path}.map"), versions)?;
        let done = Command::new(&compiler)
            .args(["-shared", "-nostdlib", "-fno-builtin", "-o", &path])
            .arg(format!("-Wl,--soname={library},--version-script={path}.map"))
            .arg(format!("{path}.c"))
            .status()?;
        if !done.success() {
            return Err(format!("{compiler} could not make {path}").into());
        }
    }
    println!("cargo::rustc-link-search=native={folder}");
    Ok(())
}

/// Strips the symbols, which would triple the size of the addon. The linker has to do this, because stripping a
/// finished addon breaks its signature on macOS.
fn strip(os: &str, toolchain: &str) {
    let arguments: &[&str] = match (os, toolchain) {
        ("macos", _) => &["-Wl,-S", "-Wl,-x"],
        // Microsoft's linker already writes symbols to a separate file.
        (_, "msvc") => &[],
        _ => &["-Wl,--strip-all"],
    };
    for argument in arguments {
        println!("cargo::rustc-cdylib-link-arg={argument}");
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=build.rs");
    let (os, toolchain) = (env::var("CARGO_CFG_TARGET_OS")?, env::var("CARGO_CFG_TARGET_ENV")?);
    napi_build::setup();
    println!("cargo::rerun-if-env-changed=TETRALOG_BUILT_FROM");
    let sources = env::var("TETRALOG_BUILT_FROM").unwrap_or_else(|_| "unknown".to_owned());
    println!("cargo::rustc-env=TETRALOG_BUILT_FROM={sources}");
    // A profiler needs the symbols.
    println!("cargo::rerun-if-env-changed=TETRALOG_SYMBOLS");
    if env::var("PROFILE")? == "release" && env::var_os("TETRALOG_SYMBOLS").is_none() {
        strip(&os, &toolchain);
    }
    match (os.as_str(), toolchain.as_str()) {
        ("linux", "gnu") => link_old_libraries()?,
        // Otherwise the addon is named after the folder that it was built in.
        ("macos", _) => {
            println!("cargo::rustc-cdylib-link-arg=-Wl,-install_name,@rpath/tetralog.node");
        }
        // Threads may outlive the worker that has loaded the addon.
        ("linux", _) => println!("cargo::rustc-cdylib-link-arg=-Wl,-z,nodelete"),
        _ => {}
    }
    Ok(())
}
