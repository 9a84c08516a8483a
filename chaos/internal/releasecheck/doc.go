// Package releasecheck tests the files of a release: the archive, the Debian package, the container image and the SBOM.
package releasecheck
