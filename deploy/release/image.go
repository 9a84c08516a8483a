package main

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	oci "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

const (
	imageName = "ghcr.io/pontoon-registry/pontoon"
	// imageUser is numeric so that Kubernetes can verify that it is not root.
	imageUser = 65532
	// imageConfig is a file because environment variables would override a file that an operator mounts. It has no auth
	// section, so the node does not start until the operator chooses one.
	imageConfig = "version: 0.1\nhttp:\n  addr: :5000\n"
)

// writeImage builds a multi-platform image as an OCI layout in dir, and writes it as a tar.
func (r *release) writeImage(programs []*program, dir string) error {
	var index v1.ImageIndex = empty.Index
	for _, p := range programs {
		image, err := r.image(p)
		if err != nil {
			return fmt.Errorf("make the image for %s: %w", p.arch, err)
		}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{
			Add: image, Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: p.os, Architecture: p.arch}},
		})
	}
	name := imageName + ":" + r.version
	if _, err := layout.Write(dir, mutate.AppendManifests(empty.Index, mutate.IndexAddendum{
		Add:        index,
		Descriptor: v1.Descriptor{Annotations: map[string]string{oci.AnnotationRefName: name, "io.containerd.image.name": name}},
	})); err != nil {
		return fmt.Errorf("write the image: %w", err)
	}
	var files []file
	if err := fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := fs.ReadFile(os.DirFS(dir), name)
		files = append(files, file{name: name, mode: 0o644, content: content})
		return err
	}); err != nil {
		return err
	}
	var archive bytes.Buffer
	if err := r.tar(&archive, files); err != nil {
		return err
	}
	return r.write(r.name("image")+".tar", archive.Bytes())
}

func (r *release) image(p *program) (v1.Image, error) {
	root, err := r.tarGz(imageRoot(p))
	if err != nil {
		return nil, err
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(root)), nil }
	layer, err := tarball.LayerFromOpener(open, tarball.WithMediaType(types.OCILayer))
	if err != nil {
		return nil, err
	}
	created := v1.Time{Time: r.date}
	emptyImage := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	base, err := mutate.ConfigFile(emptyImage, &v1.ConfigFile{
		OS: p.os, Architecture: p.arch, Created: created, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{
			Entrypoint: []string{"/usr/bin/pontoon"}, Cmd: []string{"serve"}, WorkingDir: "/",
			User: fmt.Sprintf("%d:%[1]d", imageUser),
			// XDG_DATA_HOME makes /var/lib/pontoon the default of cluster.datadir with any configuration file.
			Env:          []string{"PATH=/usr/bin", "XDG_DATA_HOME=/var/lib"},
			ExposedPorts: map[string]struct{}{"5000/tcp": {}},
			Volumes:      map[string]struct{}{"/var/lib/pontoon": {}},
			Labels: map[string]string{
				oci.AnnotationTitle: "Pontoon", oci.AnnotationDescription: summary, oci.AnnotationSource: homepage,
				oci.AnnotationLicenses: license, oci.AnnotationVersion: r.version, oci.AnnotationCreated: r.date.Format(time.RFC3339),
			},
		},
	})
	if err != nil {
		return nil, err
	}
	return mutate.Append(base, mutate.Addendum{Layer: layer, History: v1.History{Created: created, CreatedBy: "make release"}})
}

// imageRoot returns all files of the image. Time zone data is embedded in the program.
func imageRoot(p *program) []file {
	const users = "root:x:0:0::/:/sbin/nologin\npontoon:x:%d:%[1]d::/var/lib/pontoon:/sbin/nologin\n"
	return append(p.legalFiles("usr/share/doc/pontoon/"),
		file{name: "usr/bin/pontoon", mode: 0o755, content: p.content},
		file{name: "etc/pontoon/config.yml", mode: 0o644, content: []byte(imageConfig)},
		file{name: "etc/passwd", mode: 0o644, content: fmt.Appendf(nil, users, imageUser)},
		file{name: "etc/group", mode: 0o644, content: fmt.Appendf(nil, "root:x:0:\npontoon:x:%d:\n", imageUser)},
		file{name: "etc/ssl/certs/ca-certificates.crt", mode: 0o644, content: rootCAs()},
		file{name: "var/lib/pontoon/", mode: 0o700, owner: imageUser},
		file{name: "tmp/", mode: 0o1777},
	)
}

// rootCAs returns the CAs that Mozilla trusts without constraints, in PEM, which cannot express constraints.
func rootCAs() (text []byte) {
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return text
}
