use std::os::unix::fs::PermissionsExt;

use super::*;

/// A repository with one commit, and a check that runs `target/broker` and reads `compat`.
struct Fixture {
    results: Results,
    inputs: Inputs,
}

impl Fixture {
    fn new(name: &str) -> Self {
        let root = env::temp_dir().join(format!("xtask-results-{name}-{}", std::process::id()));
        let fixture = Self {
            results: Results {
                checkout: Checkout::at(&root),
                directory: root.join("target/results"),
                reuse: Reuse::Changed,
            },
            inputs: Inputs {
                executables: vec!["target/broker".into()],
                files: vec!["compat".into(), ":!*.md".into()],
                settings: Vec::new(),
            },
        };
        for file in ["target/broker", "compat/run.py", "Cargo.toml"] {
            fixture.write(file, "first");
        }
        fixture.write(".gitignore", "target");
        fixture.git("init");
        fixture.commit();
        fixture
    }

    fn path(&self, file: &str) -> PathBuf {
        self.results.checkout.root().join(file)
    }

    fn write(&self, file: &str, text: &str) {
        fs::create_dir_all(self.path(file).parent().unwrap()).unwrap();
        fs::write(self.path(file), text).unwrap();
    }

    fn git(&self, line: &str) {
        self.results
            .checkout
            .git(&Vec::from_iter(line.split(' ')), &[])
            .unwrap();
    }

    fn commit(&self) {
        self.git("add --all");
        self.git("-c user.name=test -c user.email=test@invalid commit --no-gpg-sign --no-verify -m change");
    }

    fn pass(&self) -> Result<Pass> {
        self.results.check("check", &self.inputs, || Ok(()))
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        fs::remove_dir_all(self.path("")).unwrap();
    }
}

#[test]
fn a_pass_outlives_commits_and_changes_of_other_files() {
    let fixture = Fixture::new("others");
    fixture.write("compat/new.py", "not yet committed");
    assert_eq!(fixture.pass().unwrap(), Pass::Ran);
    for file in [
        "CHANGELOG.md",
        "compat/README.md",
        "docs/img/a.png",
        "deploy/unit",
    ] {
        fixture.write(file, "second");
        fixture.commit();
        let pass = fixture
            .results
            .check("check", &fixture.inputs, || bail!("it ran"));
        assert_eq!(pass.unwrap(), Pass::Reused, "{file}");
    }
}

#[test]
fn every_change_of_an_input_runs_the_check_again() {
    let mut fixture = Fixture::new("inputs");
    fixture.pass().unwrap();
    for file in [
        "target/broker",
        "compat/run.py",
        "compat/new.py",
        "Cargo.toml",
        "undeclared/file",
    ] {
        fixture.write(file, "second");
        assert_eq!(fixture.pass().unwrap(), Pass::Ran, "{file}");
    }
    fs::set_permissions(fixture.path("compat/run.py"), fs::Permissions::from_mode(0o755)).unwrap();
    assert_eq!(fixture.pass().unwrap(), Pass::Ran);
    fs::rename(fixture.path("compat/new.py"), fixture.path("compat/newer.py")).unwrap();
    assert_eq!(fixture.pass().unwrap(), Pass::Ran);
    fs::remove_file(fixture.path("compat/run.py")).unwrap();
    assert_eq!(fixture.pass().unwrap(), Pass::Ran);
    fixture.inputs.settings.push("Python 3.12".into());
    assert_eq!(fixture.pass().unwrap(), Pass::Ran);
    assert_eq!(fixture.pass().unwrap(), Pass::Reused);
}

#[test]
fn a_plain_run_reuses_nothing_and_records_for_later_runs() {
    let mut fixture = Fixture::new("plain");
    fixture.results.reuse = Reuse::Nothing;
    assert_eq!(fixture.pass().unwrap(), Pass::Ran);
    assert_eq!(fixture.pass().unwrap(), Pass::Ran);
    fixture.results.reuse = Reuse::Changed;
    assert_eq!(fixture.pass().unwrap(), Pass::Reused);
}

#[test]
fn a_failure_stays_until_an_input_changes() {
    let fixture = Fixture::new("failure");
    let failure = fixture.results.check("check", &fixture.inputs, || bail!("wrong"));
    assert_eq!(failure.unwrap_err().to_string(), "wrong");
    for _ in 0..2 {
        let error = fixture.pass().unwrap_err().to_string();
        assert!(error.contains("failed with the same inputs"), "{error}");
    }
    fixture.write("target/broker", "fixed");
    assert_eq!(fixture.pass().unwrap(), Pass::Ran);
}

#[test]
fn a_result_is_not_kept_if_an_input_changes_during_the_check() {
    let fixture = Fixture::new("during");
    let edit = || {
        fixture.write("compat/run.py", "second");
        Ok(())
    };
    fixture.results.check("check", &fixture.inputs, edit).unwrap();
    assert_eq!(fixture.pass().unwrap(), Pass::Ran);
    fixture.write("compat/run.py", "first");
    assert_eq!(fixture.pass().unwrap(), Pass::Ran);
}

#[test]
fn an_untracked_file_is_named() {
    let fixture = Fixture::new("untracked");
    fixture.write("crates/core/src/new.rs", "");
    let error = fixture.results.checkout.ensure_all_tracked().unwrap_err();
    assert!(error.to_string().ends_with(": crates/core/src/new.rs"), "{error}");
    fixture.git("add --all");
    fixture.results.checkout.ensure_all_tracked().unwrap();
}

#[test]
fn only_a_commit_of_the_product_changes_the_commit_that_a_release_build_names() {
    let fixture = Fixture::new("product");
    let checkout = &fixture.results.checkout;
    for (file, is_product) in [
        ("CHANGELOG.md", false),
        ("crates/sim/src/run.rs", false),
        ("crates/server/tests/it/main.rs", false),
        ("crates/core/src/lib.rs", true),
        ("console/page/app.js", true),
        ("Cargo.lock", true),
    ] {
        fixture.write(file, "second");
        fixture.commit();
        assert_eq!(
            checkout.product_commit().unwrap() == checkout.head().unwrap(),
            is_product,
            "{file}"
        );
    }
}
