package main

import (
	"bytes"
	"os"
)

// writeInstallScript writes the install script, with the release as its default version.
func (r *release) writeInstallScript() error {
	script, err := os.ReadFile("deploy/install.sh")
	if err != nil {
		return err
	}
	script = bytes.Replace(script, []byte("default_version=latest"), []byte("default_version=v"+r.version), 1)
	return r.write("install.sh", script)
}
