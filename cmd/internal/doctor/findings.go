package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// Levels, as doctor.proto explains them.
const (
	LevelOK      = "ok"
	levelNote    = "note"
	LevelWarning = "warning"
	LevelProblem = "problem"
)

// textBound is the longest text of a finding, in characters: errors quote what servers say.
const textBound = 1000

// findings are never changed once they are made: examinations that run at once share them.
type findings []*adminv1.Diagnosis

func ok(check, format string, args ...any) findings {
	return found(LevelOK, check, format, args...)
}

func note(check, format string, args ...any) findings {
	return found(levelNote, check, format, args...)
}

func warning(check, format string, args ...any) findings {
	return found(LevelWarning, check, format, args...)
}

func problem(check, format string, args ...any) findings {
	return found(LevelProblem, check, format, args...)
}

func found(level, check, format string, args ...any) findings {
	return findings{{Level: level, Check: check, Text: oneLine(fmt.Sprintf(format, args...))}}
}

// oneLine is valid UTF-8 that a terminal shows as one line.
func oneLine(s string) string {
	return fmt.Sprintf("%.*s", textBound, strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, strings.ReplaceAll(s, "\n", "; ")))
}

// of answers copies that are about a node.
func (all findings) of(node string) (out findings) {
	for _, f := range all {
		out = append(out, &adminv1.Diagnosis{Level: f.GetLevel(), Check: f.GetCheck(), Text: f.GetText(), Nodes: []string{oneLine(node)}})
	}
	return out
}

func rank(f *adminv1.Diagnosis) int {
	return slices.Index([]string{LevelOK, levelNote, LevelWarning, LevelProblem}, f.GetLevel())
}

func bad(f *adminv1.Diagnosis) bool {
	return f.GetLevel() == LevelWarning || f.GetLevel() == LevelProblem
}

// report says once what holds for several nodes, the worst last. A check that found something bad of a node is not also ok for it.
func (all findings) report() *adminv1.ExamineResponse {
	res := &adminv1.ExamineResponse{Verdict: LevelOK}
	lines := map[[3]string]*adminv1.Diagnosis{}
	for _, f := range slices.SortedStableFunc(slices.Values(all), func(a, b *adminv1.Diagnosis) int {
		return cmp.Or(rank(a)-rank(b), strings.Compare(a.GetCheck(), b.GetCheck()), slices.Compare(a.GetNodes(), b.GetNodes()))
	}) {
		if f.GetLevel() == LevelOK && all.contradict(f) {
			continue
		}
		key := [3]string{f.GetLevel(), f.GetCheck(), f.GetText()}
		if lines[key] == nil {
			lines[key] = &adminv1.Diagnosis{Level: f.GetLevel(), Check: f.GetCheck(), Text: f.GetText()}
			res.Findings = append(res.Findings, lines[key])
		}
		lines[key].Nodes = slices.Compact(append(lines[key].Nodes, f.GetNodes()...))
		if bad(f) {
			res.Verdict = f.GetLevel()
		}
	}
	return res
}

func (all findings) contradict(f *adminv1.Diagnosis) bool {
	return slices.ContainsFunc(all, func(other *adminv1.Diagnosis) bool {
		return bad(other) && other.GetCheck() == f.GetCheck() && (len(f.GetNodes()) == 0 || slices.Equal(other.GetNodes(), f.GetNodes()))
	})
}
