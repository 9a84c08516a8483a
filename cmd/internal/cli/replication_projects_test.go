package cli

import (
	"strings"
	"testing"
)

func TestMirrorNamesMayOmitTheProject(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.do(`put_remote {remote {name: "team/standby" url: "https://standby.example.com"}}`)
		w.wantOutput("create dr other/** far:", "created replication rule other/dr")
		w.as = "ann"
		w.wantOutput("create dr team/** standby:", "created replication rule team/dr", "team/standby:")
		w.wantOutput("update dr --tag v*", "updated replication rule team/dr")
		w.wantOutput("pause dr --project team")
		w.wantOutput("show dr", "team/dr", "paused")
		w.wantFailure("show other/dr --project team", "not in the project team")
		w.as = "root"
		w.wantFailure("pause dr", "other/dr, team/dr")
		if list, err := w.cli("list --project other"); err != nil || !strings.Contains(list, "other/dr") || strings.Contains(list, "team/dr") {
			t.Errorf("got %s, %v", list, err)
		}
	})
}

func TestMirrorUpdateDoesNotSwitchToTheProjectsRemoteOfTheSameName(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.do(`put_remote {remote {name: "standby" url: "https://standby.example.com"}}`)
		w.do(`put_remote {remote {name: "team/standby" url: "https://other.example.com"}}`)
		w.wantOutput("create team/dr team/** standby: --paused")
		w.as = "ann"
		w.wantFailure("update team/dr --tag v*", "uses a registry-wide remote")
	})
}
