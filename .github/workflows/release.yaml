# Publishes a tagged commit; see docs/design/releasing.md.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        include:
          - {arch: amd64, runner: ubuntu-24.04}
          - {arch: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    permissions:
      contents: read
      packages: write
    env:
      ARCH: ${{ matrix.arch }}
      TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v4
      - name: Check that the tag is the version
        run: grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: rustup default 1.100
      - name: Build and push the images
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}:$GITHUB_REF_NAME-$ARCH
          sed -i "s|^  repository: .*|  repository: ${image%:*}|" deploy/chart/values.yaml
          make release image-dpdk CONTAINER_TOOL=docker IMAGE="$image" RELEASE_DIR=dist
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          docker push "$image"
          docker push "$image-dpdk"
          mv dist/*-image.spdx.json "dist/weir-${GITHUB_REF_NAME#v}-image-$ARCH.spdx.json"
          rm dist/*-image.tar dist/SHA256SUMS
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.arch }}
          path: dist

  macos:
    runs-on: macos-15
    steps:
      - uses: actions/checkout@v4
      - run: rustup default 1.100
      - name: Build the CLI
        run: |
          mkdir dist
          for arch in aarch64 x86_64; do
            rustup target add "$arch-apple-darwin"
            cargo build --locked --profile dist --package cli --target "$arch-apple-darwin"
            cp "target/$arch-apple-darwin/dist/weir" "dist/weir-${GITHUB_REF_NAME#v}-darwin-$arch"
          done
          target/aarch64-apple-darwin/dist/weir --version
      - uses: actions/upload-artifact@v4
        with:
          name: macos
          path: dist

  publish:
    needs: [build, macos]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/download-artifact@v4
        with:
          path: artifacts
      - name: Join the architectures, and push the chart
        run: |
          repository=ghcr.io/${GITHUB_REPOSITORY,,}
          image=$repository:$GITHUB_REF_NAME
          mkdir dist
          cp artifacts/macos/* artifacts/arm64/* dist
          cp artifacts/amd64/* dist
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          for variant in "" -dpdk; do
            docker buildx imagetools create --tag "$image$variant" "$image-amd64$variant" "$image-arm64$variant"
          done
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm push dist/*.tgz "oci://$repository/charts"
      - name: Draft the release
        working-directory: dist
        run: |
          sha256sum weir-* >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --draft --verify-tag --notes "See CHANGELOG.md." ./*
