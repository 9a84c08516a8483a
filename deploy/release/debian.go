package main

import (
	"crypto/md5"
	"fmt"
	"slices"
	"strings"
)

const control = `Package: pontoon
Version: %s
Architecture: %s
Maintainer: Pontoon <` + homepage + `>
Installed-Size: %d
Depends: passwd
Recommends: ca-certificates
Section: net
Priority: optional
Homepage: ` + homepage + `
Description: ` + summary + `
 Any node answers any request. Raft replicates manifests, tags and uploads,
 and one S3 bucket or shared directory holds the layers.
`

// writePackage writes a Debian package; see deb(5). The configuration and data directories are created by postinst and
// are not in the package, so dpkg never removes them.
func (r *release) writePackage(p *program) error {
	unit, err := fromTree("./usr/lib/systemd/system/", 0o644, unitFile, agentUnitFile)
	if err != nil {
		return err
	}
	shared, err := monitoring("./usr/share/pontoon/")
	if err != nil {
		return err
	}
	binary := []file{{name: "./usr/bin/pontoon", mode: 0o755, content: p.content}}
	files := slices.Concat(binary, unit, shared, p.legalFiles("./usr/share/doc/pontoon/"))
	data, err := r.tarGz(files)
	if err != nil {
		return err
	}
	controlArchive, err := r.controlOf(p.arch, files)
	if err != nil {
		return err
	}
	deb := []byte("!<arch>\n")
	for _, member := range []file{
		{name: "debian-binary", content: []byte("2.0\n")},
		{name: "control.tar.gz", content: controlArchive},
		{name: "data.tar.gz", content: data},
	} {
		deb = fmt.Appendf(deb, "%-16s%-12d0     0     100644  %-10d`\n", member.name, r.date.Unix(), len(member.content))
		deb = append(deb, member.content...)
		if len(deb)%2 == 1 {
			deb = append(deb, '\n')
		}
	}
	return r.write(r.name(p.arch)+".deb", deb)
}

// controlOf returns control.tar.gz for a package with the given files.
func (r *release) controlOf(arch string, files []file) ([]byte, error) {
	const dir = "deploy/release/debian/"
	scripts, err := fromTree("./", 0o755, dir+"postinst", dir+"prerm", dir+"postrm")
	if err != nil {
		return nil, err
	}
	var sums []byte // dpkg --verify supports only MD5
	kib := 0
	for _, f := range files {
		sums = fmt.Appendf(sums, "%x  %s\n", md5.Sum(f.content), strings.TrimPrefix(f.name, "./"))
		kib += (len(f.content) + 1023) / 1024
	}
	return r.tarGz(append(scripts,
		file{name: "./control", mode: 0o644, content: fmt.Appendf(nil, control, debianVersion(r.version), arch, kib)},
		file{name: "./md5sums", mode: 0o644, content: sums}))
}
