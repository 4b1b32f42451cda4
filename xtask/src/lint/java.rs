//! `javac -Xlint` with warnings as errors.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result, bail};

use super::files::{Language, ancestors, entries, group_by, join, split};
use super::workspace::{Workspace, command, recreate, run_tool, stdout};

/// Names the POM of each directory that has no `pom.xml`.
const CLASSPATHS: &str = "lint/java-classpaths.txt";

/// Java files that are compiled together.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Project<'a> {
    directory: &'a str,
    /// `None` if the files need only the JDK.
    pom: Option<String>,
    maven_args: Vec<&'a str>,
}

pub(super) fn javac(workspace: &Workspace, files: &[&str]) -> Result<Vec<String>> {
    let table = workspace.read(CLASSPATHS)?;
    let table = parse_classpaths(&table)?;
    let all: Vec<&str> = workspace
        .sources(Language::Java)
        .map(|source| source.path.as_str())
        .collect();
    let mut failures = Vec::new();
    for (project, members) in group_by(&all, |file| project_of(file, &table, &workspace.paths)) {
        let new: Vec<&str> = members
            .iter()
            .copied()
            .filter(|file| files.contains(file))
            .collect();
        if !new.is_empty() {
            failures.extend(super::failure(compile(workspace, &project, &members, &new)));
        }
    }
    Ok(failures)
}

/// Compiles the `new` files with all warnings as errors. If the project has old files too, it is first compiled
/// without warnings, so that the strict pass reads the old files as classes and has nothing to say about them.
fn compile(workspace: &Workspace, project: &Project, all: &[&str], new: &[&str]) -> Result<Option<String>> {
    let classes = workspace.cache.join("classes");
    recreate(&classes)?;
    let mut classpath = classes.display().to_string();
    if let Some(pom) = &project.pom {
        let jars = dependencies(workspace, project, pom)?;
        if !jars.is_empty() {
            classpath = format!("{classpath}:{jars}");
        }
    }
    let javac = |flags: &[&str], files: &[&str]| {
        run_tool(
            command("javac", &workspace.root)
                .args(["-J-XX:TieredStopAtLevel=1", "-encoding", "UTF-8", "-proc:none"])
                .args(["-classpath", &classpath, "-d"])
                .arg(&classes)
                .args(flags)
                .args(files),
        )
    };
    if all.len() > new.len()
        && let Some(errors) = javac(&["-nowarn"], all)?
    {
        return Ok(Some(format!("cannot compile {}:\n{errors}", project.directory)));
    }
    // `path` and `classfile` warn about the manifests and annotations of third-party jars.
    javac(&["-Xlint:all,-path,-classfile", "-Werror"], new)
}

/// Resolves a project's dependencies with Maven, and returns their class path.
fn dependencies(workspace: &Workspace, project: &Project, pom: &str) -> Result<String> {
    // Maven before 3.9 does not lock its local repository, and other test steps use the user's meanwhile.
    let repository = workspace.cache.join("maven");
    let name = join(project.directory, "pom.xml");
    let inputs = format!("{:?}\n{}", project.maven_args, workspace.read(pom)?);
    let installed = workspace.install(&name, &inputs, |installed| {
        stdout(
            command("mvn", &workspace.root)
                .args([
                    "--quiet",
                    "--batch-mode",
                    "--file",
                    pom,
                    "dependency:build-classpath",
                ])
                .arg(format!("-Dmaven.repo.local={}", repository.display()))
                .arg(format!(
                    "-Dmdep.outputFile={}",
                    installed.join("classpath").display()
                ))
                .args(&project.maven_args),
        )?;
        Ok(())
    })?;
    let classpath = fs::read_to_string(installed.join("classpath"))
        .with_context(|| format!("Maven wrote no class path for {pom}"))?;
    Ok(classpath.trim().to_owned())
}

fn parse_classpaths(text: &str) -> Result<Vec<Project<'_>>> {
    entries(text)
        .map(|line| match Vec::from_iter(line.split_whitespace()).as_slice() {
            [directory, pom, maven_args @ ..] => Ok(Project {
                directory,
                pom: Some((*pom).to_owned()),
                maven_args: maven_args.to_vec(),
            }),
            _ => bail!("{CLASSPATHS}: expected a directory and a POM, found `{line}`"),
        })
        .collect()
}

/// Finds the nearest directory above `file` that is in `table` or has a `pom.xml`. Without one, the file's own
/// directory is the project.
fn project_of<'a>(file: &'a str, table: &[Project<'a>], paths: &BTreeSet<String>) -> Project<'a> {
    let project = |directory, pom, maven_args| Project {
        directory,
        pom,
        maven_args,
    };
    for directory in ancestors(file) {
        if let Some(listed) = table.iter().find(|listed| listed.directory == directory) {
            return project(directory, listed.pom.clone(), listed.maven_args.clone());
        }
        let pom = join(directory, "pom.xml");
        if paths.contains(&pom) {
            return project(directory, Some(pom), Vec::new());
        }
    }
    project(split(file).0, None, Vec::new())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_pom_or_table_entry_gives_the_class_path() {
        let table = parse_classpaths("# comment\njava  java/driver-pom.xml  -Dv=1\n").unwrap();
        let paths = BTreeSet::from(["java/streams/pom.xml".to_owned()]);
        assert_eq!(project_of("java/src/A.java", &table, &paths), table[0]);
        assert_eq!(table[0].maven_args, ["-Dv=1"]);
        let own = project_of("java/streams/src/main/java/A.java", &table, &paths);
        assert_eq!(own.pom.unwrap(), "java/streams/pom.xml");
        let plain = project_of("java-old/A.java", &table, &paths);
        assert_eq!((plain.directory, plain.pom), ("java-old", None));
    }

    #[test]
    fn a_table_entry_needs_a_pom() {
        let error = parse_classpaths("java\n").unwrap_err().to_string();
        assert!(error.contains("found `java`"), "{error}");
    }
}
