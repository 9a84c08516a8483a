package chaos

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const (
	runbookPages    = "../deploy/docs/runbooks/"
	runbookIndex    = "README.md"
	troubleshooting = "../deploy/docs/admin/troubleshooting.md"
)

// scenarios bring about what a page of the runbook is for, type its commands, and check the outcome. They go by the name of the page.
type scenarios map[string]func(*site, *taskPage)

// emergencies are tried by make check: nobody practises them before they are needed.
func emergencies() scenarios {
	return scenarios{"replace": replaceADeadNode, "quorum": recoverALostQuorum, "disaster": restoreAfterADisaster}
}

func plannedTasks() scenarios {
	return scenarios{
		"acme": orderByACME,

		"bootstrap": bootstrapACluster, "join": addTwoNodes, "leave": removeTheLeader, "upgrade": upgradeAndGoBack, "disk": moveToAnotherDisk,
		"freeze": freezeAndLoseTheLeader, "promote": promoteAnImage, "du": findWhatTakesTheSpace, "old-tags": removeManyTags,
		"events": followWhatChanges, "receiver": tellAReceiver, "webhook": mendAWebhook, "mirror": mendAMirror,
		"secret": rotateTheSecret, "certificates": rotateTheCertificate, "space": freeSpace, "slow-push": explainASlowPush,
		"distribution": moveFromDistribution, "balancer": moveToNginx, "undelete": bringAnImageBack,
	}
}

func TestTheRunbookHelpsInAnEmergency(t *testing.T) { emergencies().run(t) }

func TestTheRunbookDoesPlannedWork(t *testing.T) { plannedTasks().run(t) }

func (all scenarios) run(t *testing.T) {
	t.Parallel()
	for name, scenario := range all {
		atSite(t, name, func(s *site) {
			p := readTask(s.t, name)
			scenario(s, p)
			for _, command := range p.left {
				s.t.Errorf("the scenario never ran `%s`", command)
			}
		})
	}
}

// TestThePagesOfTheRunbookHaveScenarios, one or two commands that exist, and a link in the index. Each symptom has a scenario too.
func TestThePagesOfTheRunbookHaveScenarios(t *testing.T) {
	t.Parallel()
	index, all := readPage(t, runbookPages+runbookIndex), plannedTasks()
	maps.Copy(all, emergencies())
	files, err := os.ReadDir(runbookPages)
	if err != nil {
		t.Fatal(err)
	}
	var names, symptoms []string
	helps := map[string]string{}
	for _, file := range files {
		if file.Name() == runbookIndex {
			continue
		}
		name := strings.TrimSuffix(file.Name(), ".md")
		names = append(names, name)
		commands := readTask(t, name).commands
		for _, part := range strings.FieldsFunc(strings.Join(commands, ";"), func(r rune) bool { return strings.ContainsRune(";&|", r) }) {
			if command := pageCommand.FindStringSubmatch(part); command != nil && !strings.HasPrefix(part, "install ") {
				if wrong := wrongCommand(t, helps, command); wrong != "" {
					t.Errorf("%s: `%s`: %s", file.Name(), part, wrong)
				}
			}
		}
		if n := len(commands); n < 1 || n > 2 {
			t.Errorf("%s has %d lines in sh blocks, want one or two", file.Name(), n)
		}
		if !strings.Contains(index.text, "("+file.Name()+")") {
			t.Errorf("%s does not list %s", runbookIndex, file.Name())
		}
	}
	for _, row := range readPage(t, troubleshooting).table("symptom") {
		symptoms = append(symptoms, row[0])
	}
	haveScenarios(t, names, all)
	haveScenarios(t, symptoms, mishaps())
}

func haveScenarios[S any](t *testing.T, written []string, all map[string]S) {
	t.Helper()
	for _, name := range written {
		if _, ok := all[name]; !ok {
			t.Errorf("the runbook has %q, and no scenario tries it", name)
		}
	}
	for name := range all {
		if !slices.Contains(written, name) {
			t.Errorf("a scenario tries %q, which the runbook does not have", name)
		}
	}
}

// taskPage is a page of the runbook.
type taskPage struct {
	t        *testing.T
	text     string
	commands []string       // the lines of its sh blocks
	left     map[int]string // those that no scenario has asked for, by their number
}

func readTask(t *testing.T, name string) *taskPage {
	t.Helper()
	return readPage(t, filepath.Join(runbookPages, name+".md"))
}

func readPage(t *testing.T, path string) *taskPage {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	p := &taskPage{t: t, text: string(text), left: map[int]string{}}
	for _, block := range shellBlock.FindAllStringSubmatch(p.text, -1) {
		for line := range strings.SplitSeq(strings.TrimSpace(block[1]), "\n") {
			p.commands = append(p.commands, line)
			p.left[len(p.commands)] = line
		}
	}
	return p
}

// command is the first or the second, with values for its words in capitals: word, value, word, value.
func (p *taskPage) command(number int, values ...string) string {
	p.t.Helper()
	if number > len(p.commands) {
		p.t.Fatalf("the page has no command %d", number)
	}
	delete(p.left, number)
	return strings.NewReplacer(values...).Replace(p.commands[number-1])
}

// quoted is the first code within the text of the page that begins so, with values as for command.
func (p *taskPage) quoted(begin string, values ...string) string {
	p.t.Helper()
	for _, code := range pageCode.FindAllStringSubmatch(p.text, -1) {
		if strings.HasPrefix(code[1], begin) {
			return strings.NewReplacer(values...).Replace(code[1])
		}
	}
	p.t.Fatalf("the page has no `%s`", begin)
	return ""
}

// table returns the rows of the one whose first column has this heading. A cell with code is that code alone.
func (p *taskPage) table(heading string) (rows [][]string) {
	p.t.Helper()
	_, text, ok := strings.Cut(p.text, "\n| "+heading+" |")
	if !ok {
		p.t.Fatalf("the page has no table of %q", heading)
	}
	text, _, _ = strings.Cut(strings.TrimSpace(text), "\n\n")
	for _, line := range strings.Split(text, "\n")[2:] {
		cells := strings.Split(strings.Trim(line, "| "), " | ")
		for i, cell := range cells {
			if code := pageCode.FindStringSubmatch(cell); code != nil {
				cells[i] = code[1]
			}
		}
		rows = append(rows, cells)
	}
	return rows
}

// notRun says why this machine cannot try the page.
func (p *taskPage) notRun(why any) {
	p.t.Log("NOT RUN:", why)
	clear(p.left)
}
