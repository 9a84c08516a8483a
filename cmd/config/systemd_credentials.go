package config

import (
	"cmp"
	"encoding/binary"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	// credentialsVariable names the directory that holds a systemd service's credentials; see systemd.exec(5).
	credentialsVariable = "CREDENTIALS_DIRECTORY"
	// unitCredentials is that directory for the packaged unit. Commands that run outside the service use it.
	unitCredentials = "/run/credentials/pontoon.service"
)

// expandPath expands $CREDENTIALS_DIRECTORY at the start of path.
func (p *parser) expandPath(path string) string {
	first, name, _ := strings.Cut(path, "/")
	if first != "$"+credentialsVariable && first != "${"+credentialsVariable+"}" {
		return path
	}
	return filepath.Join(cmp.Or(p.credentials, unitCredentials), name)
}

// expandPaths applies expandPath to every key that names files.
func (p *parser) expandPaths() {
	for _, key := range p.keys {
		if key.file == "" {
			continue
		}
		switch into := key.into.(type) {
		case text:
			*into.at = p.expandPath(*into.at)
		case list:
			for i, path := range *into.at {
				(*into.at)[i] = p.expandPath(path)
			}
		}
	}
}

// aclBits returns the permission bits that a file's ACL grants the account as a named user or through a named group, before the
// mask is applied. Systemd uses such ACLs to let a service read its credentials.
func (a account) aclBits(path string) (bits uint32) {
	const header, entry, namedUser, namedGroup = 4, 8, 0x02, 0x08 // linux/posix_acl_xattr.h
	acl := make([]byte, 4096)
	n, err := unix.Getxattr(path, "system.posix_acl_access", acl)
	for i := header; err == nil && i+entry <= n; i += entry {
		switch tag, id := acl[i], binary.LittleEndian.Uint32(acl[i+4:]); {
		case tag == namedUser && id == a.uid:
			return uint32(acl[i+2])
		case tag == namedGroup && slices.Contains(a.groups, id):
			bits |= uint32(acl[i+2])
		}
	}
	return bits
}
