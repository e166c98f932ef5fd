//! openraft's own storage suite against our stores, on both disks.

use crate::{disk::FileDisk, log_store::LogStore, state_machine::StateMachine, types::TypeConfig};
use openraft::{
    errors::ErrorSource,
    impls::BoxedErrorSource,
    testing::log::{StoreBuilder, Suite},
};
use predis_io::{Disk, MemoryDisk};
use predis_types::{NodeId, probe::NoProbe};
use std::sync::Arc;

type StorageError = openraft::StorageError<TypeConfig>;

struct InMemory;
struct OnFiles;

fn read_error(error: std::io::Error) -> StorageError {
    StorageError::read(BoxedErrorSource::from_error(&error))
}

fn stores(disk: Arc<dyn Disk>) -> Result<(LogStore, StateMachine), StorageError> {
    let probe = Arc::new(NoProbe);
    let machine = StateMachine::open(NodeId(1), disk.clone(), probe.clone()).map_err(read_error)?;
    Ok((LogStore::new(disk, probe), machine))
}

impl StoreBuilder<TypeConfig, LogStore, StateMachine, ()> for InMemory {
    async fn build(&self) -> Result<((), LogStore, StateMachine), StorageError> {
        let (log, machine) = stores(Arc::new(MemoryDisk::new()))?;
        Ok(((), log, machine))
    }
}

impl StoreBuilder<TypeConfig, LogStore, StateMachine, tempfile::TempDir> for OnFiles {
    async fn build(&self) -> Result<(tempfile::TempDir, LogStore, StateMachine), StorageError> {
        let directory = tempfile::tempdir().map_err(read_error)?;
        let disk = FileDisk::open(directory.path()).map_err(read_error)?;
        let (log, machine) = stores(Arc::new(disk))?;
        Ok((directory, log, machine))
    }
}

#[tokio::test]
async fn storage_suite_holds_in_memory() {
    Suite::test_all(InMemory).await.unwrap();
}

#[tokio::test]
async fn storage_suite_holds_on_files() {
    Suite::test_all(OnFiles).await.unwrap();
}
