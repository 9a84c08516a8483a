package cli

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cluster/audit"
)

// largeAuditDir returns the directory of the audit log in a node's data directory.
func largeAuditDir(b *testing.B, data string) string {
	var node struct {
		ID string `json:"node_id"`
	}
	content, err := os.ReadFile(filepath.Join(data, "node.json"))
	if err == nil {
		err = json.Unmarshal(content, &node)
	}
	if err != nil {
		b.Fatal(err)
	}
	return filepath.Join(data, "audit", node.ID)
}

// generateLargeAuditLog writes 10,000 records for each project, over 30 days. Shop has the same share as the other projects.
func generateLargeAuditLog(b *testing.B, dir string, projects int) {
	const period = 30 * 24 * time.Hour
	start, random := time.Now().Add(-period), rand.New(rand.NewPCG(1, 1))
	for _, s := range []struct {
		stream, action, outcome string
		records                 int
	}{
		{"pulls", "manifest.pull", "accepted", 8500 * projects},
		{"changes", "tag.push", "accepted", 1000 * projects},
		{"requests", "tag.push", "refused", 500 * projects},
	} {
		r := &audit.Record{Action: s.action, Outcome: s.outcome, Ip: "192.0.2.1", Tags: []string{"dev-5"}, UserAgent: "containerd/2.1"}
		err := generateAuditLog(dir, s.stream, s.records, func(i int) *audit.Record {
			user := random.IntN((projects + 1) * largeUsers)
			project := largeProjectName(user / largeUsers)
			if user/largeUsers == projects {
				project = "shop"
			}
			r.Timestamp = timestamppb.New(start.Add(period / time.Duration(s.records) * time.Duration(i)))
			r.User, r.Repository = "user:"+largeUser(user), fmt.Sprint(project, "/service-", i%largeRepositories)
			r.Digest = fmt.Sprintf("sha256:%x", packedDigest([]byte(r.GetRepository()))[1:])
			if s.stream == "changes" {
				r.Step = uint64(i + 1)
			}
			return r
		})
		if err != nil {
			b.Fatal(err)
		}
	}
}
