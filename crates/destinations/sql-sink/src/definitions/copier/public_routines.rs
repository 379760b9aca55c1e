//! Grants `EXECUTE` to `PUBLIC` on the new PostgreSQL routines that everybody may call in the source too.
//!
//! The *web roles* `anon` and `authenticated` serve a public API, and a grant to `PUBLIC` reaches them. In
//! a target that has them, each routine is *closed* at its creation: it loses that grant, because its
//! statement does not show the source's grants.
//!
//! The copier lists the closed routines before it creates objects, and afterwards opens the new ones that
//! are public in the source. After an interruption, a routine stays closed until the cut-over.

use std::collections::BTreeSet;

use super::Copier;
use crate::definitions::reader::CatalogSession;
use crate::definitions::runner::DdlRunner;
use crate::definitions::{read_only, shared_engine};
use crate::error::Result;
use crate::shared::sql::privileges::reaches_web_role;
use crate::shared::types::Engine;

/// Lists the routines that anybody may call, and that run with the caller's rights.
const PUBLIC_ROUTINES: &str = "SELECT oid::regprocedure FROM pg_proc
    WHERE oid >= 16384 AND NOT prosecdef AND has_function_privilege('public', oid, 'EXECUTE')";

/// The user's routines that `PUBLIC` may not call, although the default privileges would allow that.
pub(super) struct ClosedRoutines {
    /// The OID and the signature of each. `CatalogSession::Separate` empties the search path, so a
    /// signature has its schemas, and means the same in every session.
    rows: BTreeSet<[String; 2]>,
}

impl Copier {
    /// Lists the target's closed routines. There are none without web roles, or without a schema dump.
    pub(super) async fn closed_routines(&self) -> Result<ClosedRoutines> {
        if shared_engine(&self.settings) != Some(Engine::Postgres) || self.dumped().is_none() {
            return Ok(ClosedRoutines { rows: BTreeSet::new() });
        }

        // The OID 0 is `PUBLIC`, which reaches every web role. `NOT EXISTS` leaves out all routines if
        // the user's own default privileges withhold `EXECUTE` from `PUBLIC`.
        let has_web_roles = reaches_web_role("0::oid");
        let sql = format!(
            "SELECT oid, oid::regprocedure FROM pg_proc WHERE {has_web_roles} AND pg_get_userbyid(proowner) = current_user
                 AND NOT has_function_privilege('public', oid, 'EXECUTE')
                 AND NOT EXISTS (SELECT FROM pg_default_acl WHERE defaclrole = proowner AND defaclobjtype = 'f'
                     AND defaclnamespace = 0
                     AND NOT EXISTS (SELECT FROM aclexplode(nullif(defaclacl, '{{}}')) WHERE grantee = 0))"
        );
        let mut target = read_only(&self.settings.address, "target").await?;
        let rows = CatalogSession::Separate(&mut target).rows(&sql).await?;
        Ok(ClosedRoutines { rows: rows.into_iter().flat_map(<[String; 2]>::try_from).collect() })
    }

    /// Opens the routines that were created since `earlier`. The others may be closed on purpose.
    pub(super) async fn open_public_routines(
        &self,
        runner: &mut DdlRunner<'_>,
        earlier: &ClosedRoutines,
    ) -> Result<()> {
        let closed = self.closed_routines().await?;
        if closed.rows.is_subset(&earlier.rows) {
            return Ok(());
        }

        let mut source = self.source_session().await?;
        let public = CatalogSession::Separate(&mut source).rows(PUBLIC_ROUTINES).await?.concat();
        let public = BTreeSet::from_iter(public);
        for [_, name] in closed.rows.difference(&earlier.rows) {
            if public.contains(name) {
                runner.target.execute(format!("GRANT EXECUTE ON ROUTINE {name} TO PUBLIC")).await?;
            }
        }
        Ok(())
    }
}
