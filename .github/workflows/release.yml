name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

concurrency:
  group: release

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  release:
    needs: ci
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write # the GitHub release
      packages: write # the image and the chart
      id-token: write # keyless signing
    env:
      GOTOOLCHAIN: local # if go.mod needs a newer Go, fail instead of downloading its oldest patch release
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the last step compares all tags
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: 1.27.x # go.mod has the oldest supported version, which lacks security fixes
          check-latest: true
          cache: false # a release uses nothing that another workflow has written
      - name: Run govulncheck
        run: make vulncheck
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
          # The release already exists if GitHub's release form created the tag.
          if gh release view "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" >/dev/null 2>&1; then
            exec gh release upload "$GITHUB_REF_NAME" dist/* --repo "$GITHUB_REPOSITORY" --clobber
          fi
          prerelease=false
          if [[ $GITHUB_REF_NAME = *-* ]]; then prerelease=true; fi
          # The install script follows "latest", so a fix of an older release must not become the latest release.
          newest=$(git tag --list 'v[0-9]*' --sort=version:refname | sed /-/d | tail -1)
          latest=false
          if [[ $GITHUB_REF_NAME = "$newest" ]]; then latest=true; fi
          gh release create "$GITHUB_REF_NAME" dist/* --repo "$GITHUB_REPOSITORY" --verify-tag --prerelease="$prerelease" --latest="$latest" \
            --notes "See the [changelog](https://github.com/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
