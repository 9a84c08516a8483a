name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

concurrency:
  group: release

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write # the GitHub release
      packages: write # the image and the chart
      id-token: write # keyless signing
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
          cache: false # a release uses nothing that another workflow has written
      - name: Build
        run: make release VERSION="$GITHUB_REF_NAME"
      - name: Install crane, helm and cosign
        run: |
          .ci/install publish
          echo "$PWD/bin" >>"$GITHUB_PATH"
      - name: Push and sign the image and the chart
        env:
          TOKEN: ${{ github.token }}
        run: |
          crane auth login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          .ci/publish dist "ghcr.io/${GITHUB_REPOSITORY_OWNER,,}"
      - name: Publish the files
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          prerelease=false
          if [[ $GITHUB_REF_NAME = *-* ]]; then prerelease=true; fi
          gh release create "$GITHUB_REF_NAME" dist/* --repo "$GITHUB_REPOSITORY" --verify-tag --prerelease="$prerelease" \
            --notes "See the [changelog](https://github.com/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
