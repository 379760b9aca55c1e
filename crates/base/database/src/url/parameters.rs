//! Classifies the URL parameters that Highwater does not implement.

use super::DatabaseUrl;

/// Substrings that mark an unknown URL parameter as unsafe to ignore, because it may select data or
/// affect TLS or the login.
const SENSITIVE: &str = "ssl tls cert crypt trust secur auth pass pwd secret token credential \
    user role login gss krb kerberos jaas iam peer schema searchpath catalog database dbname \
    socket proxy plugin factory init file portnumber scram sspi pubkey publickey";

/// Substrings that mark an unknown URL parameter as safe to ignore, because it only tunes a
/// driver's timeouts, pool, caches, logging or type conversions.
const TUNING: &str = "timeout time pool cache keepalive tcp prep batch fetch buffer packet size \
    limit max min idle retr connect conn compress charset encoding collation unicode locale log \
    debug trace profil verbos metric binary string bool bit int1 number decimal date uuid guid \
    array json type convert cursor stmt statement quer rows result autocommit autosave transaction \
    isolation readonly application appname program client balanc failover recheck multi pipelin \
    stream interpolate escape legacy compat strict version protocol metadata warning error \
    pgbouncer supa enlist reset lifetime reaping param column null sqlmode variables \
    length async atomic state procedure truncat instant placeholder quot advisor migration fallback \
    savepoint interceptor deadlock thread telemetry counter preload composite float fractional \
    blob locator scroll emulate resource jmx replica character";

/// The URL parameters that are always ignored, although the `SENSITIVE` and `TUNING` substring
/// checks would reject them.
const HARMLESS: &str = "logintimeout sockettimeout sslresponsetimeout sslcompression profilesql \
    allowpublickeyretrieval getserverpublickey allownativepasswords allowcleartextpasswords \
    enablecleartextplugin allowuservariables persistsecurityinfo localinfile allowlocalinfile \
    allowloadlocalinfile allowloadlocalinfileinpath allowurlinlocalinfile allowallfiles \
    useinformationschema nulldatabasemeanscurrent nullcatalogmeanscurrent databaseterm \
    createdatabaseifnotexist databasemetadatacachefields databasemetadatacachefieldsmib \
    initialtimeout initialsize loggerfile gsslib gssdelegation krbsrvname kerberosservername \
    jaaslogin jaasapplicationname replication loc driver adapter flags advisorylocks workaround \
    disablemariadbdriver permitmysqlscheme schemacachepath tcpusertimeout initialpoolsize \
    keepaliveinitialdelay convertinfinitydatetime usepipelineauth useconfigs usepure paranoid \
    nesttables hideunprivilegedobjects";

/// More URL parameters that are always ignored. The entries belong to MariaDB's client, pgjdbc,
/// Connector/J, Npgsql, Go's drivers, Node's drivers, Python's drivers, and Rails.
const HARMLESS_BY_DRIVER: [&str; 8] = [
    "skipsslverifyservercert disablesslverifyservercert",
    "classloaderstrategy gssresponsetimeout gssusedefaultcreds pemkeyalgorithm scrammaxiterations \
     sspiserviceclass usespnego xmlfactoryfactory",
    "allownanandinf autogeneratetestcasescript defaultauthenticationplugin \
     disconnectonexpiredpasswords ignorenontxtables overridesupportsintegrityenhancementfacility \
     padcharswithspace pedantic populateinsertrowwithdefaultvalues profilereventhandler \
     queryinfocachefactory parseinfocachefactory serverconfigcachefactory serveraffinityorder \
     ultradevhack usecursorfetch usehostsinprivileges autodeserialize",
    "kerberosservicename includerealm socketreceivebuffersize socketsendbuffersize \
     continuousprocessing usesslstream",
    "allowoldpasswords foreignkeychecks uniquechecks krbspn workmem",
    "keepaliveinitialdelaymillis enablechannelbinding insecureauth disableeval gracefulend",
    "authplugin conv raw engine",
    "schemadump schemaformat seeds databasetasks foreignkeys insertreturning template secureauth \
     defaultauth automaticclose",
];

/// Switches for features that Highwater lacks. They are accepted if they are off.
const HARMLESS_IF_OFF: &str = "integratedsecurity checkcertificaterevocation dnssrv sslinline \
    fipscompliantjsse directtls";

/// Returns a parameter's name in lower case and without separators, so that `ssl-mode`, `ssl_mode`
/// and `sslMode` are equal.
pub(crate) fn normalized(name: &str) -> String {
    name.to_ascii_lowercase().replace(['-', '_', ' ', '.'], "")
}

/// Returns true if the parameter's value is a password.
pub(super) fn is_secret(name: &str) -> bool {
    let name = normalized(name);
    ["password", "passwd", "pwd"].iter().any(|end| name.ends_with(end))
}

/// Reads a boolean in the spellings that drivers accept.
pub(crate) fn flag(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "1" | "on" | "yes" => Some(true),
        "false" | "0" | "off" | "no" => Some(false),
        _ => None,
    }
}

/// Checks that an unsupported URL parameter is safe to ignore, because it only tunes another
/// driver.
///
/// # Errors
/// If the parameter is unknown, selects data, or concerns TLS or the login.
pub(crate) fn ignore(url: &DatabaseUrl, name: &str) -> Result<(), String> {
    let key = normalized(name);
    let has_part = |parts: &str| parts.split_whitespace().any(|part| key.contains(part));
    // In lower case, a name such as useReadAheadInput contains the sensitive substring "user" by accident.
    let is_switch = name.starts_with("useR");
    let is_in = |names: &str| names.split_whitespace().any(|known| known == key);
    let mut values = url.parameters.iter().filter(|(other, _)| other == name);
    let is_harmless = is_in(HARMLESS)
        || HARMLESS_BY_DRIVER.into_iter().any(is_in)
        || is_in(HARMLESS_IF_OFF) && values.all(|(_, value)| flag(value) == Some(false));
    match (has_part(SENSITIVE), has_part(TUNING)) {
        _ if is_harmless || is_switch => Ok(()),
        (false, true) => Ok(()),
        _ => Err(format!(
            "it has {}; Highwater does not support it, and ignores only parameters that tune a driver",
            url.unknown(name)
        )),
    }
}

/// Returns the error for a known parameter whose value Highwater cannot obey.
pub(crate) fn cannot_obey(name: &str) -> String {
    format!("Highwater cannot obey its {name} setting; remove it to connect without it")
}

/// Returns true if a name is that of an environment variable of the databases' clients, such as
/// `PGPASSWORD` or `MYSQL_PWD`.
pub(crate) fn is_variable(name: &str) -> bool {
    (name.starts_with("PG") || name.starts_with("MYSQL_"))
        && name.chars().all(|letter| letter.is_ascii_uppercase() || letter == '_')
}
