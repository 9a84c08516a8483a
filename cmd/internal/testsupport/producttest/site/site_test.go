package site

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

func TestASiteKeepsItsProjectsOverARestartAndARestore(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a node: make test has it")
	}
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		w, err := Open(ctx, Config{Scanner: true, Settings: map[string]string{"backup.enabled": "true"}, Log: t.Output()})
		must(err)
		defer func() { must(w.Close()) }()
		_, err = w.Main.As(Admin).Command(ctx, "project", "create", "web")
		must(err)
		must(w.Main.Restart(ctx))
		name, err := w.Main.Backup(ctx)
		must(err)
		time.Sleep(TrashKeep)
		must(w.Main.Restore(ctx, name))
		_, err = w.Main.Operator().Command(ctx, "project", "show", "web")
		must(err)

		peer, err := w.Peer(ctx)
		must(err)
		for client, want := range map[*Client]int{peer.As(Admin): http.StatusOK, peer.Anonymous(): http.StatusUnauthorized} {
			res, err := client.Request(ctx, http.MethodGet, "/v2/", nil, nil)
			must(err)
			if res.Status != want {
				t.Errorf("got status %d, want %d", res.Status, want)
			}
		}
	})
}
