// Package clienttools runs real registry clients (skopeo, crane, regctl, containerd, docker and cosign) for end-to-end
// tests, and builds the OCI image layouts that they push. Each client has its own home directory, so it does not use the
// logins of the machine. containerd and docker require root.
package clienttools
