//! A file outside the data directory, which shows that a server has belonged to a cluster of several.
//! It outlives the loss of that directory. Its content is the configured name of the cluster.

use crate::settings::Settings;
use crate::storage::directory::DataDir;
use std::path::PathBuf;

pub(crate) struct MemberFile {
    dir: DataDir,
    name: String,
    text: String,
}

impl MemberFile {
    /// Returns all of a server's files, whether or not they exist.
    pub(crate) fn all(settings: &Settings) -> Vec<MemberFile> {
        let file_in = |folder: &PathBuf| MemberFile {
            dir: DataDir::real(folder),
            name: format!("member-{}", settings.me),
            text: format!("{}\n", settings.cluster),
        };
        settings.member_file_folders.iter().map(file_in).collect()
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.dir.folder.path(&self.name)
    }

    /// Whether the file exists, and names no other cluster. A damaged file is still evidence.
    pub(crate) fn exists(&self) -> bool {
        self.path().symlink_metadata().is_ok() && !self.names_another_cluster()
    }

    fn names_another_cluster(&self) -> bool {
        let Ok(Some(text)) = self.dir.read_lines(&self.name) else { return false };
        let name = text.trim();
        !name.is_empty() && name != self.text.trim()
    }

    /// Creates the file if possible. A server needs write access only to its data directory.
    pub(crate) fn create(&self) {
        if !self.exists()
            && let Err(error) = self.dir.write(&self.name, &self.text)
        {
            tracing::info!(
                "cannot write {}: {error}. Make sure that `cluster.join` is set, so that this \
                 server does not create a second cluster if it loses its data",
                self.path().display()
            );
        }
    }
}

#[test]
fn only_the_name_of_another_cluster_disproves_a_file() {
    let folder = tempfile::tempdir().expect("the directory can be created");
    let mut settings = Settings::new("kv", raft::core::Server(1), [].into(), PathBuf::new());
    settings.member_file_folders.push(folder.path().to_owned());
    let file = &MemberFile::all(&settings)[0];
    assert!(!file.exists());
    for bytes in [&b"kv\n"[..], b"kv\r\n", b"", b"k", b"\0\0\0", b"\0v\n", b"\xff", b"other\n"] {
        file.dir.write(&file.name, "").expect("the file can be emptied");
        let blob = file.dir.folder.open(&file.name).expect("the file exists");
        blob.write_at(0, bytes).expect("the file can be written");
        assert_eq!(file.exists(), bytes != b"other\n", "{bytes:?}");
    }
}
