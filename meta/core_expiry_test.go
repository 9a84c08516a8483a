package meta

import (
	"fmt"
	"slices"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// planExpiry advances the clock, and returns the commands of one pass.
func (s *storyRunner) planExpiry(days int64) (commands []*metav1.Command) {
	s.t.Helper()
	s.clock += days * day
	for range 10 {
		s.accept("tidy")
	}
	var scan ExpiryScan
	for range 20 {
		step, err := scan.Next(s.view())
		if err != nil {
			s.t.Fatal(err)
		}
		if step != nil {
			c := s.command("tidy")
			c.Kind = &metav1.Command_Tidy{Tidy: step}
			commands = append(commands, c)
		}
	}
	return commands
}

func (s *storyRunner) wantHistory(tag string, images ...string) {
	s.t.Helper()
	v := s.view()
	values := v.lastValues(v.life("a/old"), tag)
	if !slices.EqualFunc(values, images, func(v Value, image string) bool { return Digest(v.GetDigest()) == s.digest(image) }) {
		s.t.Errorf("%s has %d former values, expected %v", tag, len(values), images)
	}
}

func TestHistoryExpiresOnlyAfterItsImage(t *testing.T) {
	s := repositoryWithHistory(t, NewestVersion)
	s.accept("put repo=a/old digest=@signature subject=@build8")
	for i := range 300 {
		s.accept("delete-manifest repo=a/old digest=@build%d", i)
	}
	if early := s.planExpiry(179); len(early) > 0 {
		t.Errorf("history expires early: %v", early)
	}
	planned := s.planExpiry(2)
	s.accept("put repo=a/old digest=@build7")
	s.accepted(planned...)
	s.wantHistory("dev-1", "@build299", "@build8", "@build7")
	if entries, index := rowsOf(s.view(), rangeHistory), rowsOf(s.view(), rangeFormerTag); len(entries) != len(index) {
		t.Errorf("%d entries have %d index rows", len(entries), len(index))
	}
	s.wantFormerTagsApply("a/old")
	s.accepted(s.planExpiry(1)...)
	s.wantHistory("dev-1", "@build299", "@build8", "@build7") // The image is in the trash.
}

func TestTheLastDeletionOfATagExpiresLast(t *testing.T) {
	s := smallRepository(t, NewestVersion)
	for i := range 3 {
		s.accept("put repo=a/old digest=@b%d tags=latest,once%[1]d\ndelete-manifest repo=a/old digest=@b%[1]d", i)
	}
	s.accepted(s.planExpiry(200)...)
	s.wantHistory("latest", "@b2", "@m")
	s.wantHistory("once2")
}

func TestHistoryNeedsVersion12AndTheAuditRetentionToExpire(t *testing.T) {
	for version, days := range map[int]int64{version11: 180, version12: 400} {
		s := smallRepository(t, version)
		s.accept("keep_audit {keep: %d}\ndelete-manifest repo=a/old digest=@m", days*day)
		if planned := s.planExpiry(399); len(planned) > 0 {
			t.Errorf("version %d: %v", version, planned)
		}
	}
}

func TestAdvisoriesExpireUnlessAReportListsThem(t *testing.T) {
	s := smallRepository(t, NewestVersion)
	store := func(id string) {
		steps, err := s.view().PlanAdvisories("s", []*metav1.Advisory{{Id: id, Description: "text"}})
		if err != nil || len(steps) != 1 {
			t.Fatalf("%s: got %v and %v, expected one step", id, steps, err)
		}
		c := s.command("tidy")
		c.Kind = &metav1.Command_PutAdvisories{PutAdvisories: steps[0]}
		s.accepted(c)
	}
	for i := range cleanupStep + 10 {
		store(fmt.Sprint("CVE-", i))
	}
	report := s.command(`put_report {repository: "a/old" scanner: "s" add {id: "CVE-1: title" severity: SEVERITY_HIGH}}`)
	report.GetPutReport().Digest = s.digest("@m").Bytes()
	s.accepted(report)
	planned := s.planExpiry(61)
	store("CVE-2") // by a scan that has not stored its report yet
	s.accepted(planned...)
	left := rowsOf(s.view(), rangeAdvisory)
	if len(left) != 2 || left[string(advisoryKey("s", "CVE-1"))] == "" || left[string(advisoryKey("s", "CVE-2"))] == "" {
		t.Errorf("%d advisories are left, expected CVE-1 and CVE-2", len(left))
	}
	if again := s.planExpiry(1); len(again) > 0 {
		t.Errorf("the reports were searched again in the same period: %v", again)
	}
}
