package cli

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func planOf(tags int, repository string) *retentionPlan {
	p := &retentionPlan{Summary: &adminv1.PlanSummary{ClusterId: "c", Repositories: "**", Removed: int64(tags)}}
	for i := range tags {
		p.Verdicts = append(p.Verdicts, &adminv1.Verdict{
			Repository: repository, Tag: fmt.Sprintf("%0128d", i), Digest: "sha512:" + strings.Repeat("0", 128), Revision: math.MaxUint64, Remove: true,
		})
	}
	return p
}

func TestReadPlanFileRejectsIncompletePlan(t *testing.T) {
	file, whole := filepath.Join(t.TempDir(), "plan"), planOf(2, "team/app")
	whole.Verdicts[1].Repository = "shop/web"
	if err := writePlanFile(file, whole); err != nil {
		t.Fatal(err)
	}
	body, _ := os.ReadFile(file)
	if got, err := readPlanFile("-", strings.NewReader("\ufeff"+string(body)), ""); err != nil || !proto.Equal(got, whole) {
		t.Errorf("got %v, %v", got, err)
	}
	if got, err := readPlanFile(file, nil, "shop/**"); err != nil || len(got.GetVerdicts()) != 1 || got.GetSummary().GetRepositories() != "shop/**" {
		t.Errorf("a part: got %v, %v", got, err)
	}
	bad := [][]byte{[]byte("{}"), bytes.Replace(body, []byte("true"), []byte("false"), 1)}
	for i := range bytes.TrimSpace(body) {
		bad = append(bad, body[:i])
	}
	for _, text := range bad {
		if _, err := readPlanFile("-", bytes.NewReader(text), ""); err == nil {
			t.Errorf("read %s", text)
		}
	}
}

func TestPlanTableIsAligned(t *testing.T) {
	a := newTestApp(io.Discard)
	var got strings.Builder
	a.printer = compactPrinter{timeLayout: time.DateTime}
	a.writePlanTable(&got, []*adminv1.Verdict{{Repository: "a", Tag: "b", Reason: "x"}, {Repository: "team", Tag: "v1", Remove: true, Rule: "builds", Reason: "y"}})
	if want := `ACTION  TAG      PUSHED               RULE    WHY
keep    a:b      1970-01-01 00:00:00  -       x
remove  team:v1  1970-01-01 00:00:00  builds  y
`; got.String() != want {
		t.Errorf("got\n%s", &got)
	}
}

// BenchmarkThePlanOfAHundredThousandTags writes a plan file and reads it again.
func BenchmarkThePlanOfAHundredThousandTags(b *testing.B) {
	file, whole := filepath.Join(b.TempDir(), "plan"), planOf(100000, "team/app")
	for b.Loop() {
		if err := writePlanFile(file, whole); err != nil {
			b.Fatal(err)
		}
		if _, err := readPlanFile(file, nil, ""); err != nil {
			b.Fatal(err)
		}
	}
}
