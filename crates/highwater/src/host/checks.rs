//! Host checks for the doctor: free disk space, fsync latency and listen addresses.

use std::fs::File;
use std::io::{self, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::time::{Duration, Instant};

use highwater_connector::{Finding, Severity};

/// The free and total space of a volume, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Space {
    pub(crate) free: u64,
    pub(crate) total: u64,
}

/// Returns the space of the volume that contains `dir`.
pub(crate) fn space(dir: &Path) -> io::Result<Space> {
    let volume = rustix::fs::statvfs(dir)?;
    Ok(Space { free: volume.f_bavail * volume.f_frsize, total: volume.f_blocks * volume.f_frsize })
}

/// Measures the fsync latency of a small write in `dir`. Returns the median of five samples.
fn sync_time(dir: &Path) -> io::Result<Duration> {
    const TIMES: usize = 5;
    // Unlink the file at once, so that a failure below leaves nothing behind.
    let path = dir.join(format!(".doctor-{}.tmp", std::process::id()));
    let mut file = File::create(&path)?;
    std::fs::remove_file(&path)?;
    let mut times = Vec::with_capacity(TIMES);
    for _ in 0..TIMES {
        file.write_all(&[0; 4096])?;
        let began = Instant::now();
        file.sync_data()?;
        times.push(began.elapsed());
    }
    times.sort_unstable();
    Ok(times[TIMES / 2])
}

/// Checks that a data folder is writable, has enough free space and syncs fast enough.
pub(crate) fn check_data_dir(dir: &Path) -> Vec<Finding> {
    let unusable = |error: io::Error| {
        Finding::new(
            Severity::Error,
            "DATA_DIR",
            format!("the folder cannot be used: {error}"),
            "the log cannot write records to this folder",
            format!(
                "check the owner and permissions with ls -ld {}; the server's user needs write access",
                dir.display()
            ),
        )
    };
    let findings = match (space(dir), sync_time(dir)) {
        // On a full volume, report the lack of space instead of advising on permissions.
        (Ok(space), Err(error)) if error.kind() == io::ErrorKind::StorageFull => {
            vec![space_finding(dir, space).unwrap_or_else(|| unusable(error))]
        }
        (Err(error), _) | (_, Err(error)) => vec![unusable(error)],
        (Ok(space), Ok(time)) => {
            space_finding(dir, space).into_iter().chain(sync_finding(time)).collect()
        }
    };
    let subject = format!("data folder {}", dir.display());
    findings.into_iter().map(|finding| finding.about(subject.as_str())).collect()
}

fn space_finding(dir: &Path, Space { free, total }: Space) -> Option<Finding> {
    const MIB: u64 = 1 << 20;
    let severity = match free {
        free if free < 128 * MIB || free < total / 100 => Severity::Error,
        free if free < 1024 * MIB || free < total / 20 => Severity::Warning,
        _ => return None,
    };
    Some(Finding::new(
        severity,
        "SPACE_SHORT",
        format!("{} MiB of {} MiB are free on the folder's volume", free / MIB, total / MIB),
        "a full volume stops all writes to the log; reads continue, and writes resume once space is available",
        format!(
            "find what uses the space with du -xsh {}/*; lower a topic's retention.ms, or enlarge the volume",
            dir.display()
        ),
    ))
}

/// Fsync latency above which the disk is reported as too slow for the log.
const SLOW_SYNC: Duration = Duration::from_millis(50);

fn sync_finding(time: Duration) -> Option<Finding> {
    (time > SLOW_SYNC).then(|| {
        Finding::new(
            Severity::Warning,
            "SYNC_SLOW",
            format!("a sync of 4 KiB takes {} ms", time.as_millis()),
            "a record is visible and acknowledged only after a sync; a local disk takes less than 10 ms",
            "put the data folder on a local disk with --data-dir, or check for other load on this disk: \
             iostat -x 1",
        )
    })
}

/// Returns a finding if `address` cannot be bound. `code` maps the error to the code that server
/// startup would report.
pub(crate) fn check_address(
    flag: &str,
    address: SocketAddr,
    code: impl Fn(io::Error) -> &'static str,
) -> Option<Finding> {
    let error = TcpListener::bind(address).err()?;
    let what = format!("cannot listen on {address}: {error}");
    Some(
        Finding::new(
            Severity::Error,
            code(error),
            what,
            "the server cannot start without this listener",
            format!("find the process that uses the address with ss -ltnp, or choose another address with \
                 {flag}"),
        )
        .about(flag),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn severity(free: u64) -> Option<Severity> {
        let space = Space { free: free << 20, total: 100 << 30 };
        space_finding(Path::new("/d"), space).map(|finding| finding.severity)
    }

    #[test]
    fn low_space_is_a_warning_before_it_is_an_error() {
        assert_eq!(severity(20 << 10), None);
        assert_eq!(severity(4 << 10), Some(Severity::Warning));
        assert_eq!(severity(100), Some(Severity::Error));
    }

    #[test]
    fn slow_fsync_is_reported() {
        assert_eq!(sync_finding(Duration::from_millis(3)), None);
        assert!(sync_finding(Duration::from_millis(80)).unwrap().what.contains("80 ms"));
    }

    #[test]
    fn fsync_probe_leaves_no_file_behind() {
        let folder = tempfile::tempdir().unwrap();
        assert!(sync_time(folder.path()).is_ok());
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
        assert_eq!(check_data_dir(&folder.path().join("none"))[0].code, "DATA_DIR");
    }

    #[test]
    fn address_in_use_is_reported_with_its_flag() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let code = |error: io::Error| match error.kind() {
            io::ErrorKind::AddrInUse => "X_TAKEN",
            _ => "X_OTHER",
        };
        let finding = check_address("--kafka-listen", taken.local_addr().unwrap(), code).unwrap();
        assert!(finding.remedy.contains("--kafka-listen"));
        assert_eq!(finding.code, "X_TAKEN");
    }
}
