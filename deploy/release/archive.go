package main

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/klauspost/compress/gzip"
)

const unitFile, agentUnitFile = "deploy/pontoon.service", "deploy/pontoon-agent.service"

// file is a tar entry. A directory's name ends with a slash.
type file struct {
	name    string
	mode    int64
	owner   int // user and group
	content []byte
}

// writeArchive writes a tar.gz with the program in its own directory, and a separate SBOM file.
func (r *release) writeArchive(p *program) error {
	name := r.name(p.os, p.arch)
	files, err := monitoring(name + "/")
	if err != nil {
		return err
	}
	files = slices.Concat(files, p.legalFiles(name+"/"), []file{{name: name + "/pontoon", mode: 0o755, content: p.content}})
	if p.os == "linux" {
		unit, err := fromTree(name+"/", 0o644, unitFile, agentUnitFile)
		if err != nil {
			return err
		}
		files = append(files, unit...)
	}
	archive, err := r.tarGz(files)
	if err != nil {
		return err
	}
	return errors.Join(r.write(name+".tar.gz", archive), r.write(name+".cdx.json", p.sbom))
}

// monitoring returns the alert rules, the dashboard and the Falco rules as entries under dir.
func monitoring(dir string) ([]file, error) {
	prometheus, prometheusErr := fromTree(dir+"prometheus/", 0o644, "deploy/prometheus/alerts.yml", "deploy/prometheus/dashboard.json")
	falco, falcoErr := fromTree(dir+"falco/", 0o644, "deploy/falco/pontoon_rules.yaml")
	return append(prometheus, falco...), errors.Join(prometheusErr, falcoErr)
}

// fromTree returns files from the source tree as entries under dir. It ignores their modes, which depend on the umask.
func fromTree(dir string, mode int64, sources ...string) (files []file, _ error) {
	for _, source := range sources {
		content, err := os.ReadFile(source)
		if err != nil {
			return nil, err
		}
		files = append(files, file{name: dir + path.Base(source), mode: mode, content: content})
	}
	return files, nil
}

func (r *release) tarGz(files []file) ([]byte, error) {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	w.ModTime = r.date
	err := errors.Join(r.tar(w, files), w.Close())
	return packed.Bytes(), err
}

// tar writes the files and their parent directories, sorted by name.
func (r *release) tar(to io.Writer, files []file) error {
	all := map[string]file{}
	for _, f := range files {
		for i, c := range f.name {
			if dir := f.name[:i+1]; c == '/' && all[dir].name == "" {
				all[dir] = file{name: dir, mode: 0o755}
			}
		}
		all[f.name] = f
	}
	w := tar.NewWriter(to)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		f := all[name]
		header := &tar.Header{
			Typeflag: tar.TypeReg, Name: name, Mode: f.mode, Uid: f.owner, Gid: f.owner, Size: int64(len(f.content)),
			ModTime: r.date, Format: tar.FormatGNU, // dpkg does not support PAX
		}
		if strings.HasSuffix(name, "/") {
			header.Typeflag = tar.TypeDir
		}
		if err := w.WriteHeader(header); err != nil {
			return fmt.Errorf("pack %s: %w", name, err)
		}
		if _, err := w.Write(f.content); err != nil {
			return fmt.Errorf("pack %s: %w", name, err)
		}
	}
	return w.Close()
}
