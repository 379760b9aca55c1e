//! Fuzz targets, one for each parser, which `testing/fuzz` runs.

use crate::file::PipelineSpec;

/// A parser's name and the function that feeds it arbitrary bytes.
pub type FuzzEntry = (&'static str, fn(&[u8]));

/// The fuzz targets of this crate.
pub const ENTRIES: &[FuzzEntry] = &[("pipeline-file", pipeline_file)];

fn pipeline_file(input: &[u8]) {
    let Ok(text) = highwater_connector::files::decode(input) else { return };
    if let Ok(spec) = PipelineSpec::read(&text, "/pipelines/shop.yaml") {
        spec.references();
        let written = spec.to_yaml();
        let again = PipelineSpec::read(&written, "/pipelines/shop.yaml").map(|it| it.to_yaml());
        assert_eq!(again.ok().as_ref(), Some(&written), "a written file is read as it was");
    }
}
