#!/bin/sh
# RUSTC_WRAPPER of `make test`. Most test programs take far longer to optimise than to run, and Cargo's profiles
# cannot tell them from their crate's library, which stays optimised.
case "${CARGO_PKG_NAME:-} ${CARGO_CRATE_NAME:-}" in
# These run models and simulations in their own code.
"highwater-log log" | "highwater-oracle oracle") ;;
highwater*)
    case " $* " in *" --test "* | */examples/*) exec "$@" -C opt-level=0 ;; esac
    ;;
esac
exec "$@"
