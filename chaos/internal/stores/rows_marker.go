package stores

import (
	"path/filepath"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs/blobstest"
)

// inDialect returns the start function for an imitation of an S3 service. Unless keepsMarker is set, it needs a marker location.
func inDialect(service string, keepsMarker bool) func(*testing.T) *Store {
	return func(t *testing.T) *Store {
		return onS3Service(t, blobstest.Speak(t, blobstest.StartS3(t), false, service), keepsMarker)
	}
}

// realServers returns the rows for Swift, Ceph RGW and SeaweedFS.
func realServers() (all []row) {
	for _, server := range blobstest.RealServers() {
		all = append(all, row{server.Name, onRequest, func(t *testing.T) *Store { return onS3Service(t, server.Start(t), server.Conditional) }})
	}
	return all
}

func onS3Service(t *testing.T, server blobstest.S3Server, keepsMarker bool) *Store {
	s := onS3(t, server)
	s.Misconfigured = []string{s.section + markerSection(t)}
	if !keepsMarker {
		s.Misconfigured, s.section = append(s.Misconfigured, s.section), s.section+markerSection(t)
	}
	return s
}

// markerSection returns the block under "storage:" for a marker location in a new directory.
func markerSection(t *testing.T) string {
	return "  marker:\n    filesystem: {shared: true, rootdirectory: " + filepath.Join(t.TempDir(), "marker") + "}\n"
}
