# Debian 12 with Rust, Go, Node.js and micromamba. `make lab` and `make test` install the rest.

FROM golang:1.27-bookworm AS go
FROM node:26-bookworm AS node
FROM mambaorg/micromamba:2 AS micromamba

FROM rust:1.100-bookworm
COPY --from=go /usr/local/go /usr/local/go
COPY --from=node /usr/local /usr/local
COPY --from=micromamba /bin/micromamba /usr/local/bin/
RUN ln -s /usr/local/go/bin/go /usr/local/bin/
