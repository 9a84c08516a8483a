package lifecycle

import (
	"bytes"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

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

func TestALongPlanGoesInPartsThatANodeTakesAndTheLastEndsTheRun(t *testing.T) {
	for _, tags := range []int{1, 2 * deleteBatchSize, 2*deleteBatchSize + 1} {
		sent := 0
		for _, part := range deleteBatches(planOf(tags, strings.Repeat("r", 255)).GetVerdicts()) {
			if sent += len(part.GetVerdicts()); proto.Size(part) > 3<<20 || part.GetMore() != (sent < tags) {
				t.Errorf("at %d of %d: %d bytes, more: %t", sent, tags, proto.Size(part), part.GetMore())
			}
		}
		if sent != tags {
			t.Errorf("sent %d of %d", sent, tags)
		}
	}
}

func TestOnlyAWholePlanIsRead(t *testing.T) {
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

func TestThePlansTableIsAligned(t *testing.T) {
	var p Program
	var got strings.Builder
	p.When = func(*timestamppb.Timestamp) string { return "2026-11-20 09:00:00" }
	p.writePlanTable(&got, []*adminv1.Verdict{{Repository: "a", Tag: "b", Reason: "x"}, {Repository: "team", Tag: "v1", Remove: true, Rule: "builds", Reason: "y"}})
	if want := `ACTION  TAG      PUSHED               RULE    WHY
keep    a:b      2026-11-20 09:00:00  -       x
remove  team:v1  2026-11-20 09:00:00  builds  y
`; got.String() != want {
		t.Errorf("got\n%s", &got)
	}
}

func TestASizeIsReadByItsUnitOrRefused(t *testing.T) {
	const refused = -1
	for text, want := range map[string]int64{
		"none": 0, "0": 0, "12": 12, "12 B": 12, "1.5 GiB": 3 << 29, "2Gi": 2 << 30, "1.5tb": 1.5e12,
		"": refused, "-1": refused, "1.5": refused, "0.1B": refused, "1,5GiB": refused, "5G": refused, "9999PiB": refused,
	} {
		l := quotaLimit{isSize: true}
		if err := l.Set(text); (err != nil) != (want == refused) || err == nil && l.n != want {
			t.Errorf("%q: got %d, %v", text, l.n, err)
		}
	}
}

// BenchmarkThePlanOfAHundredThousandTags is written to its file and read again.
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
