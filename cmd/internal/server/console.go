package server

import (
	"net/http"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/console"
)

// openConsole adds the web console to mounts, the extra paths of the registry's listener, if console.enabled is set.
func (r *registry) openConsole(adminAPI http.Handler, mounts map[string]http.Handler) error {
	if !r.cfg.Console.Enabled {
		return nil
	}
	pages, err := console.New(console.Config{
		Operators: adminAPI, Logins: r.auth, Memory: r.ociConfig.Memory, Log: r.log,
		OnPanic: func(req *http.Request, cause any) { r.listener.server.Panicked(req, cause) }, // The server is created later.
	})
	if err != nil {
		return err
	}
	mounts[console.Path] = pages
	allowed, err := r.cfg.Console.Ranges()
	if len(allowed) > 0 {
		mounts[console.Path] = api.AllowFrom(allowed, pages)
	}
	return err
}
