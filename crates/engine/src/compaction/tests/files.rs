//! Clean files that are missing or corrupt, and the tools that read a directory.

use std::path::{Path, PathBuf};

use anabranch_store::offline::{self, Report};
use anabranch_store::sim_disk::SimDisk;
use anabranch_store::{Access, Disk, Durability, OpenError};

use super::faults::dirty_again;
use super::fixture::{EAGER, ROOT, Rig, recovery};

fn verify(rig: &Rig, disk: &SimDisk) -> Report {
    offline::verify(Path::new(ROOT), disk, &mut recovery(rig.now, &[]), &mut |_, _| {}).unwrap()
}

fn accept_loss(rig: &Rig, disk: &SimDisk) -> Rig {
    let loss = offline::accept_loss(Path::new(ROOT), disk, &mut recovery(rig.now, &[]));
    assert!(loss.unwrap().is_some());
    rig.reopen(disk.power_cycle(1), &[]).unwrap()
}

#[test]
fn a_file_that_loses_nothing_is_not_written_again() {
    let mut rig = Rig::new(&[EAGER, &[("segment.bytes", "100")]].concat());
    for text in ["a=1", "b=1", "c=1"] {
        rig.write(&[text]);
        rig.clean_after(1);
    }
    let before = rig.clean_paths();
    rig.write(&["c=2"]);
    rig.clean_after(1);
    let stays = |path: &PathBuf| rig.clean_paths().contains(path);
    assert_eq!(before.iter().map(stays).collect::<Vec<_>>(), [true, true, false]);
    assert_eq!(rig.restarted().text(), "0:a=1 1:b=1 3:c=2");
}

#[test]
fn each_missing_clean_file_stops_a_start_until_its_loss_is_accepted() {
    let mut rig = dirty_again(Durability::Durable, 5);
    rig.clean_after(0);
    rig.write(&["z=1"]);
    assert!(verify(&rig, &rig.disk.duplicate()).is_intact());
    for (path, file) in rig.clean_paths().iter().zip(rig.store().clean_files(rig.log)) {
        let disk = rig.disk.duplicate();
        assert!(disk.take_away(path));
        let Err(OpenError::Lost(loss)) = rig.reopen(disk.duplicate(), &[]).map(drop) else {
            panic!("{path:?} was not missed");
        };
        assert!(
            matches!(&loss.files()[..], [name] if name.starts_with("/data/clean/")),
            "{loss}"
        );
        assert_eq!(
            verify(&rig, &disk).partitions[0].missing,
            std::slice::from_ref(&file.offsets)
        );
        let mut after = accept_loss(&rig, &disk);
        let mut expected = rig.read();
        expected.retain(|entry| !file.offsets.contains(&entry.0));
        assert_eq!(after.read(), expected);
        assert_eq!(after.clean_after(1), 1);
        assert_eq!(after.restarted().read(), expected);
    }
}

#[test]
fn corruption_in_a_clean_file_is_named_and_stops_the_cleaner() {
    let rig = dirty_again(Durability::Durable, 5);
    let path = rig.clean_paths().pop().unwrap();
    let bytes = rig.disk.content(&path).unwrap().len() as u64;
    for (byte, starts) in [(40, false), (4096 + 200, true), (bytes - 4096 + 20, false)] {
        let disk = rig.disk.duplicate();
        assert!(disk.flip_bit(&path, byte, 0));
        let report = verify(&rig, &disk);
        let has_offsets = report.partitions.iter().any(|found| !found.corrupt.is_empty());
        assert_eq!((report.starts, has_offsets), (starts, starts));
        assert!(
            report.corruption[0].contains(path.to_str().unwrap()),
            "{report:?}"
        );
        match rig.reopen(disk, &[]) {
            Ok(mut after) => {
                assert!(starts && !after.try_clean().unwrap_err().is_harmless());
                assert!(after.clean_paths().contains(&path));
            }
            Err(error) => assert!(!starts && matches!(error, OpenError::Damaged { .. }), "{error}"),
        }
    }
}

#[test]
fn a_clean_file_proves_that_the_log_reached_its_entry() {
    let mut rig = Rig::new(EAGER);
    rig.write(&["a=1"]);
    let older = rig.disk.duplicate();
    rig.write(&["a=2"]);
    rig.clean_after(1);
    older.create_dir_all(Path::new("/data/clean")).unwrap();
    for path in rig.clean_paths() {
        let file = older.create(&path, Access::Write).unwrap();
        file.write_at(&rig.disk.content(&path).unwrap(), 0).unwrap();
    }
    let error = rig.reopen(older, &[]).map(drop).unwrap_err();
    assert!(error.to_string().contains("was written when entry"), "{error}");
}

#[test]
fn after_a_break_in_the_log_only_clean_files_beyond_it_are_set_aside() {
    let mut rig = Rig::new(&[EAGER, &[("segment.bytes", "100")]].concat());
    rig.write(&["a=1 b=1 c=1"]);
    rig.clean_after(1);
    (0..45).for_each(|_| rig.write(&["a=2"]));
    rig.clean_after(1);
    let disk = rig.disk.duplicate();
    assert!(disk.take_away(Path::new("/data/wal/0000000000000003.seg")));
    let mut after = accept_loss(&rig, &disk);
    let names = after.clean_paths();
    assert!(
        names.iter().any(|name| name.extension().unwrap() == "stranded"),
        "{names:?}"
    );
    assert!(after.text().starts_with("1:b=1 2:c=1"), "{}", after.text());
    after.write(&["z=1 z=2"]);
    after.clean_after(1);
    let read = after.restarted().read();
    assert!(read.iter().all(|entry| after.written.contains(entry)));
    assert_eq!(read.last(), after.written.last());
}

#[test]
fn a_backup_is_whole_wherever_passes_interrupt_it() {
    for interrupted_at in 0.. {
        let mut rig = dirty_again(Durability::Durable, 5);
        let (disk, mut calls) = (std::sync::Arc::clone(&rig.disk), 0);
        let mut interfere = |_, _| {
            if calls == interrupted_at {
                rig.clean_after(0);
                rig.maintain();
            }
            calls += 1;
        };
        offline::backup(Path::new(ROOT), Path::new("/copy"), &*disk, &mut interfere).unwrap();
        let (survived, restored) = (disk.power_cycle(1), SimDisk::new(1));
        for path in survived.files().iter().filter(|path| path.starts_with("/copy")) {
            let target = Path::new(ROOT).join(path.strip_prefix("/copy").unwrap());
            restored.create_dir_all(target.parent().unwrap()).unwrap();
            let file = restored.create(&target, Access::Write).unwrap();
            file.write_at(&survived.content(path).unwrap(), 0).unwrap();
        }
        restored.create_dir_all(Path::new("/data/snapshots")).unwrap();
        assert!(verify(&rig, &restored).is_intact());
        let copy = rig.reopen(restored, &[]).unwrap();
        assert_eq!(copy.written, rig.written);
        copy.check("the copy");
        if calls <= interrupted_at {
            return assert!(calls > 3);
        }
    }
}
