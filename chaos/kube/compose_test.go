package kube

import (
	"path/filepath"
	"testing"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
)

func TestTheComposeFileLoadsAndPublishesOnLoopbackOnly(t *testing.T) {
	t.Parallel()
	file, err := filepath.Abs("../../deploy/compose/compose.yaml")
	must(t, err)
	project, err := loader.LoadWithContext(t.Context(), types.ConfigDetails{
		WorkingDir: filepath.Dir(file), ConfigFiles: []types.ConfigFile{{Filename: file}}, Environment: types.Mapping{},
	})
	must(t, err)
	for name, s := range project.Services {
		for _, port := range s.Ports {
			must(t, unless(port.HostIP == "127.0.0.1", "%s is published beyond loopback, without a login", name))
		}
	}
}
