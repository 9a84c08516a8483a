package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"google.golang.org/protobuf/proto"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// The levels of findings; doctor.proto describes them.
const (
	LevelOK      = "ok"
	levelNote    = "note"
	LevelWarning = "warning"
	LevelProblem = "problem"
)

// maxTextLength limits the text of a finding, in characters, because errors can quote a server's response.
const maxTextLength = 1000

// findings is a list of results. Its elements must not be modified, because concurrent diagnoses share them.
type findings []*adminv1.Diagnosis

func ok(check, format string, args ...any) findings {
	return newFinding(LevelOK, check, format, args...)
}

func note(check, format string, args ...any) findings {
	return newFinding(levelNote, check, format, args...)
}

func warning(check, format string, args ...any) findings {
	return newFinding(LevelWarning, check, format, args...)
}

func problem(check, format string, args ...any) findings {
	return newFinding(LevelProblem, check, format, args...)
}

func newFinding(level, check, format string, args ...any) findings {
	return findings{{Level: level, Check: check, Text: oneLine(fmt.Sprintf(format, args...)), Origin: &adminv1.ProblemOrigin{}}}
}

// withOrigin sets the origin of findings that are not shared yet.
func (all findings) withOrigin(origin *adminv1.ProblemOrigin) findings {
	for _, f := range all {
		f.Origin = origin
	}
	return all
}

// oneLine returns s as one line of valid UTF-8 without control characters, truncated to maxTextLength.
func oneLine(s string) string {
	return fmt.Sprintf("%.*s", maxTextLength, strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, strings.ReplaceAll(s, "\n", "; ")))
}

// forNode returns copies of the findings that are attributed to node.
func (all findings) forNode(node string) (out findings) {
	for _, f := range all {
		f = proto.CloneOf(f)
		f.Nodes = []string{oneLine(node)}
		out = append(out, f)
	}
	return out
}

func severity(f *adminv1.Diagnosis) int {
	return slices.Index([]string{LevelOK, levelNote, LevelWarning, LevelProblem}, f.GetLevel())
}

func isWarningOrProblem(f *adminv1.Diagnosis) bool {
	return f.GetLevel() == LevelWarning || f.GetLevel() == LevelProblem
}

// report merges identical findings of several nodes and sorts them with the most severe last. It drops a node's "ok"
// finding if the same check also has a warning or a problem for that node.
func (all findings) report() *adminv1.ExamineResponse {
	res := &adminv1.ExamineResponse{Verdict: LevelOK}
	lines := map[[3]string]*adminv1.Diagnosis{}
	for _, f := range slices.SortedStableFunc(slices.Values(all), func(a, b *adminv1.Diagnosis) int {
		return cmp.Or(severity(a)-severity(b), strings.Compare(a.GetCheck(), b.GetCheck()), slices.Compare(a.GetNodes(), b.GetNodes()))
	}) {
		if f.GetLevel() == LevelOK && all.contradicts(f) {
			continue
		}
		key := [3]string{f.GetLevel(), f.GetCheck(), f.GetText()}
		if lines[key] == nil {
			lines[key] = &adminv1.Diagnosis{Level: f.GetLevel(), Check: f.GetCheck(), Text: f.GetText()}
			res.Findings = append(res.Findings, lines[key])
		}
		lines[key].Nodes = slices.Compact(append(lines[key].Nodes, f.GetNodes()...))
		if isWarningOrProblem(f) {
			res.Verdict = f.GetLevel()
		}
	}
	return res
}

func (all findings) contradicts(f *adminv1.Diagnosis) bool {
	return slices.ContainsFunc(all, func(other *adminv1.Diagnosis) bool {
		return isWarningOrProblem(other) && other.GetCheck() == f.GetCheck() &&
			(len(f.GetNodes()) == 0 || slices.Equal(other.GetNodes(), f.GetNodes()))
	})
}
