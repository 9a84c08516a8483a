package cli

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/doctor"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func newDoctor(a *app) *cobra.Command {
	load := sync.OnceValues(a.loadConfigForSocket) // it may come from a pipe
	return doctor.Verb(doctor.Program{
		Dial: func(ctx context.Context) (adminv1connect.DoctorServiceClient, adminv1connect.StatusServiceClient, error) {
			if a.socket == "" && a.registry.Registry == "" {
				l, err := load()
				if err != nil {
					return nil, nil, err
				}
				a.socket = filepath.Join(l.Cluster.DataDir, config.SocketName)
			}
			c, err := a.dial(ctx)
			if err != nil {
				return nil, nil, err
			}
			return c.doctor, c.status, nil
		},
		Remote: func() bool { return a.registry.Registry != "" },
		Load:   load, Host: a.process.Host, Args: exactArgs(0), Show: a.show, Columns: writeTable,
		Problems: &exitError{code: exitFailure}, Warnings: &exitError{code: exitWarnings},
	})
}

// configOfSocket refuses a configuration that was found by itself and is that of another node than --socket names.
func (a *app) loadConfigForSocket() (*config.Loaded, error) {
	c, err := config.Load(a.configPath, a.process.Host)
	if err == nil && a.socket != "" && a.configPath == "" && filepath.Dir(a.socket) != filepath.Clean(c.Cluster.DataDir) {
		return nil, fmt.Errorf("this host was not checked, because the configuration of the node at %s is unknown: select it with --config", a.socket)
	}
	return c, err
}
