package harborconvert

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/pontoon-registry/pontoon/cmd/internal/objectfile"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// The entries of the output directory.
const (
	AccessDir   = "access"
	SettingsDir = "settings"
	ReportFile  = "report.txt"
	// workDir holds new files until all are written.
	workDir = ".incomplete"
	// inactiveFile, in SettingsDir, has the rules that keep retention inactive.
	inactiveFile = "retention-inactive.yml"
)

// validProject reports whether Pontoon accepts a name. It is then also safe as the name of a file.
func validProject(name string) bool {
	const maxFileName = 255
	return policy.CheckProjectName(name) == nil && len(name+".yml") <= maxFileName
}

// CheckDir returns an error if Write would replace files that no earlier import wrote.
func CheckDir(dir string) error {
	report, _ := os.ReadFile(filepath.Join(dir, ReportFile)) // the loop reports any problem
	if strings.HasPrefix(string(report), reportTitle) {
		return nil
	}
	for _, name := range []string{AccessDir, SettingsDir, ReportFile} {
		_, err := os.Lstat(filepath.Join(dir, name))
		if err == nil {
			return fmt.Errorf("%s exists, and is not from an earlier import: choose another directory", filepath.Join(dir, name))
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// Write replaces both sets of files and the report in dir. If it is interrupted, each set is complete or missing, because applying a
// part of it would prune the rest.
func (r *Result) Write(dir string) (err error) {
	work := filepath.Join(dir, workDir)
	if err := errors.Join(CheckDir(dir), os.RemoveAll(work)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	if err := r.writeNew(work); err != nil {
		return err
	}
	if err := os.Rename(filepath.Join(work, ReportFile), filepath.Join(dir, ReportFile)); err != nil {
		return err
	}
	for _, name := range []string{AccessDir, SettingsDir} {
		err := os.Rename(filepath.Join(dir, name), filepath.Join(work, "old-"+name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := os.Rename(filepath.Join(work, name), filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return nil
}

func (r *Result) writeNew(dir string) error {
	if err := os.MkdirAll(filepath.Join(dir, SettingsDir), 0o750); err != nil {
		return err
	}
	var inactive []*adminv1.Object
	for _, p := range r.parts {
		name := "registry.yml"
		if p.project.Name != "" {
			name = filepath.Join("projects", p.project.Name+".yml")
		}
		if err := writeFile(filepath.Join(dir, AccessDir, name), p.access); err != nil {
			return err
		}
		if err := writeFile(filepath.Join(dir, SettingsDir, name), p.settings); err != nil {
			return err
		}
		inactive = append(inactive, p.inactive...)
	}
	if err := writeFile(filepath.Join(dir, SettingsDir, inactiveFile), inactive); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, ReportFile), []byte(r.Report().Text(0)), 0o640)
}

// writeFile writes nothing if there are no objects.
func writeFile(path string, objects []*adminv1.Object) error {
	if len(objects) == 0 {
		return nil
	}
	exported, err := objectfile.Export(objects)
	if err != nil {
		return err
	}
	exported.UsePlainNames()
	for _, p := range exported.Placeholders {
		p.Rename(p.Hint)
	}
	text, err := exported.YAML()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o640)
}
