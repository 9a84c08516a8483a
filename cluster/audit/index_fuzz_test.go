package audit

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"
)

// FuzzIndexedFields checks that the index and a search read the same fields from a line. Otherwise the index would hide the record.
func FuzzIndexedFields(f *testing.F) {
	f.Add("tag.push", "user:a", "team/app", accepted, "", "v1")
	f.Add("quota.set", `CORP\李"`, "", accepted, "limited 1 tag", `,"repository":"other"`)
	f.Add("", "\xff", "", "", ",", "repository")
	indexed := func(r *Record) [4]string {
		return [...]string{r.GetAction(), r.GetUser(), fillRepository(r).GetRepository(), r.GetOutcome()}
	}
	f.Fuzz(func(t *testing.T, action, user, repository, outcome, subject, tag string) {
		r := &Record{
			Timestamp: timestamppb.New(time.Unix(1e9, 0)),
			Action:    action, User: user, Repository: repository, Outcome: outcome, Subject: subject, Tags: []string{subject, tag},
		}
		for _, format := range []Format{JSON, ECS} {
			line, got := format.Encode(r), &Record{}
			if !decodeIndexed(string(line), got) || indexed(got) != indexed(decode(line)) {
				t.Errorf("the index reads %q from %s", indexed(got), line)
			}
		}
	})
}
