package server

import (
	"strings"
	"testing"
	"time"
)

func TestDirectoriesOnOneFileSystemSurviveNoLoss(t *testing.T) {
	simulateNode(t, func(t *testing.T, r *registry) {
		time.Sleep(time.Minute)
		status, err := r.Status(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, l := range status.GetProtection().GetLosses() {
			if l.GetSurvivable() || !strings.Contains(l.GetDetail(), "file system") {
				t.Errorf("got %v", l)
			}
		}
	})
}
