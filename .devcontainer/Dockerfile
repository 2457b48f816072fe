# Debian 12 with Rust, Go and micromamba. `make lab` and `make test` install the rest.

FROM golang:1.26-bookworm AS go
FROM mambaorg/micromamba:2 AS micromamba

FROM rust:1.95-bookworm
COPY --from=go /usr/local/go /usr/local/go
COPY --from=micromamba /bin/micromamba /usr/local/bin/
RUN ln -s /usr/local/go/bin/go /usr/local/bin/
