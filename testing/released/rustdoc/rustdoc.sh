#!/bin/sh
# Runs rustdoc with JSON output, which is an unstable option. If Cargo itself had RUSTC_BOOTSTRAP set, it would
# rerun build scripts and recompile most dependencies. Former names of types are hidden items.
RUSTC_BOOTSTRAP=1 exec rustdoc -Z unstable-options --output-format json --document-hidden-items "$@"
