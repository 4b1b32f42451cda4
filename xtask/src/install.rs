//! Installs the broker outside the checkout in each way that the manual names, and runs its demo.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context, Result, ensure};

use crate::checkout::Checkout;
use crate::programs::COMMIT_VARIABLE;
use crate::step::{command, finish, root, target};

/// Installs from packaged crates, from a Git URL (so from the last commit), and from a Debian package of `binary`.
pub(crate) fn check(binary: &str) -> Result<()> {
    let directory = std::env::temp_dir().join(format!("anabranch-install-{}", std::process::id()));
    fs::create_dir_all(&directory)?;
    let checked = (|| {
        demo(&from_crates(&directory)?).context("installed from packaged crates")?;
        demo(&from_git(&directory)?).context("installed from Git")?;
        demo(&from_debian_package(&directory, binary)?).context("installed from the Debian package")
    })();
    fs::remove_dir_all(&directory)?;
    checked
}

/// Builds and starts the broker with the profile `quick`. It must name the commit that is checked out.
pub(crate) fn quick_build() -> Result<()> {
    let commit = Checkout::own().head()?;
    let output = command("cargo")
        .args(["run", "--locked", "--profile", "quick", "--", "version"])
        .env_remove(COMMIT_VARIABLE)
        .stderr(Stdio::inherit())
        .output()
        .context("cannot start cargo")?;
    ensure!(
        output.status.success(),
        "`cargo run --profile quick` ended with {}",
        output.status
    );
    let version = String::from_utf8_lossy(&output.stdout);
    ensure!(
        version.contains(&format!("commit {commit}, profile quick")),
        "the quick build of commit {commit} calls itself `{}`",
        version.trim()
    );
    Ok(())
}

fn demo(program: &Path) -> Result<()> {
    let arguments = ["demo", "--members", "2", "--records", "8000"];
    finish(command(program).args(arguments).current_dir(std::env::temp_dir()))
}

/// Returns the name and version of each crate that may be published. All of them inherit the workspace's version.
fn published() -> Result<Vec<(String, String)>> {
    let field = |manifest: &str, name: &str| {
        let value = manifest
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(" = "));
        value.map(|value| value.trim_matches('"').to_owned())
    };
    let version = field(&fs::read_to_string(root().join("Cargo.toml"))?, "version")
        .context("the workspace has no version")?;
    let mut crates = Vec::new();
    for entry in fs::read_dir(root().join("crates"))? {
        let manifest = fs::read_to_string(entry?.path().join("Cargo.toml"))?;
        if field(&manifest, "publish").is_none() {
            crates.push((
                field(&manifest, "name").context("a crate has no name")?,
                version.clone(),
            ));
        }
    }
    Ok(crates)
}

/// Unpacks the archives of `cargo package`, and lets them stand in for the registry's.
fn from_crates(directory: &Path) -> Result<PathBuf> {
    let (crates, unpacked) = (published()?, directory.join("crates"));
    let mut package = command("cargo");
    package.args(["package", "--locked", "--no-verify", "--allow-dirty"]);
    finish(package.args(crates.iter().flat_map(|(name, _)| ["--package", name])))?;
    fs::create_dir_all(unpacked.join(".cargo"))?;
    let (mut patches, mut program) = ("[patch.crates-io]\n".to_owned(), unpacked.clone());
    for (name, version) in &crates {
        let archive = target().join(format!("package/{name}-{version}.crate"));
        finish(command("tar").arg("-xzmf").arg(archive).current_dir(&unpacked))?;
        match name.as_str() {
            "anabranch" => program.push(format!("{name}-{version}")),
            _ => patches.push_str(&format!("{name} = {{ path = \"{name}-{version}\" }}\n")),
        }
    }
    fs::write(unpacked.join(".cargo/config.toml"), patches)?;
    // Puts the patches into the lock file, and leaves all other versions.
    finish(
        command("cargo")
            .args(["update", "--workspace"])
            .current_dir(&program),
    )?;
    install(&unpacked, &["--path", &program.to_string_lossy()])
}

fn from_git(directory: &Path) -> Result<PathBuf> {
    install(
        directory,
        &["--git", &format!("file://{}", root().display()), "anabranch"],
    )
}

/// Runs `cargo install` in `directory`, and returns the program. Unoptimised: which files it finds is in question.
fn install(directory: &Path, source: &[&str]) -> Result<PathBuf> {
    let mut install = command("cargo");
    install.args([
        "install",
        "--locked",
        "--debug",
        "--root",
        "installed",
        "--target-dir",
    ]);
    install
        .arg(target().join("install"))
        .args(source)
        .env("CARGO_PROFILE_DEV_DEBUG", "false");
    finish(install.current_dir(directory))?;
    Ok(directory.join("installed/bin/anabranch"))
}

/// Unpacks the package instead of installing it, which would need root and start a service.
fn from_debian_package(directory: &Path, binary: &str) -> Result<PathBuf> {
    let (out, tree) = (directory.join("deb"), directory.join("tree"));
    finish(command(root().join("deploy/deb/build")).arg(binary).arg(&out))?;
    let package = fs::read_dir(&out)?.next().context("no package was built")??;
    finish(
        command("dpkg-deb")
            .arg("--extract")
            .arg(package.path())
            .arg(&tree),
    )?;
    Ok(tree.join("usr/bin/anabranch"))
}
