# A tag v1.2.3 makes a release: static binaries, Debian packages and a container image, for x86-64 and ARM, and the manual as a site.
name: release
on:
  push:
    tags: ["v*.*.*"]

permissions:
  contents: read

jobs:
  version:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - name: the tag is the version of the workspace
        run: grep -qx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml

  test:
    needs: version
    uses: ./.github/workflows/test.yml

  build:
    needs: test
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, target: x86_64-unknown-linux-musl }
          - { runner: ubuntu-24.04-arm, target: aarch64-unknown-linux-musl }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - run: sudo apt-get update && sudo apt-get install -y musl-tools g++ make
      - run: rustup target add ${{ matrix.target }}
      - run: CC=musl-gcc cargo build --locked --profile dist --target ${{ matrix.target }} -p anabranch
      - name: what is released
        env:
          DEBEMAIL: ${{ github.repository_owner }}@users.noreply.github.com
        run: |
          mkdir out
          binary=target/${{ matrix.target }}/dist/anabranch
          strip "$binary"
          $binary version
          deploy/notices > THIRD-PARTY-NOTICES
          tar -czf "out/anabranch-${GITHUB_REF_NAME#v}-${{ matrix.target }}.tar.gz" -C "$(dirname $binary)" anabranch -C "$PWD" LICENSE README.md THIRD-PARTY-NOTICES
          deploy/deb/build $binary out
          (cd out && for file in *; do sha256sum "$file" > "$file.sha256"; done)
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.target }}
          path: out

  image:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v4
      - uses: docker/setup-qemu-action@v3
      - uses: docker/setup-buildx-action@v3
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ secrets.GITHUB_TOKEN }}
      - name: the name of an image is in lower case
        run: echo "IMAGE=ghcr.io/${GITHUB_REPOSITORY,,}" >> "$GITHUB_ENV"
      - uses: docker/build-push-action@v6
        with:
          context: .
          file: deploy/docker/Dockerfile
          platforms: linux/amd64,linux/arm64
          push: true
          build-args: SOURCE_COMMIT=${{ github.sha }}
          tags: ${{ env.IMAGE }}:${{ github.ref_name }}
          labels: org.opencontainers.image.source=${{ github.server_url }}/${{ github.repository }}

  manual:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - run: cargo install --locked mdbook --version 0.5.2
      - run: cargo xtask docs --site target/manual
      - run: tar -czf "anabranch-${GITHUB_REF_NAME#v}-manual.tar.gz" -C target manual
      - uses: actions/upload-artifact@v4
        with:
          name: manual
          path: anabranch-*-manual.tar.gz

  publish:
    needs: [build, image, manual]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          path: out
          merge-multiple: true
      - name: the chart, with the image and the runbook of this repository
        run: |
          sed -i "s|^  repository: \"\"$|  repository: ghcr.io/${GITHUB_REPOSITORY,,}|" deploy/helm/anabranch/values.yaml
          sed -i "s|runbook_url: |&$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/|" deploy/prometheus/anabranch.rules.yml
          helm template deploy/helm/anabranch > /dev/null
          helm package deploy/helm/anabranch --destination out
      - name: the release, with everything that was built
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --title "$GITHUB_REF_NAME" --generate-notes out/*

  # In the repository's settings, Pages needs the source "GitHub Actions", and the environment must allow the tags v*.
  pages:
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - uses: actions/download-artifact@v4
        with: { name: manual }
      - run: tar -xzf anabranch-*-manual.tar.gz
      - uses: actions/upload-pages-artifact@v3
        with: { path: manual }
      - id: deploy
        uses: actions/deploy-pages@v4
