package cmd_test

import (
	"io/fs"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// notNightly gives the reason for each long test in the Makefile that has no nightly job.
var notNightly = map[string]string{
	"nightly-jobs":   "it only prints the jobs",
	"qualify":        "it runs the nightly jobs",
	"churn":          "make soak runs chaos/soak/churn",
	"drill":          "make soak runs chaos/soak/drill",
	"stores":         "make soak runs chaos/soak/drill",
	"runbook":        "make soak runs chaos/soak/runbook and chaos/docs",
	"e2e":            "it combines other targets, at greater length",
	"e2e-compose":    "it needs cgroup v1, which GitHub's runners lack",
	"e2e-kubernetes": "it needs cgroup v1, which GitHub's runners lack",
	"installs":       "it boots hosts with systemd, which has not been tried in a job's container",
	"test-bucket":    "it needs the user's own bucket",
	"real-stores":    "its servers are installed by hand",
}

func TestEveryLongTestHasANightlyJob(t *testing.T) {
	makefile, err := os.ReadFile("../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	jobs := outputLines(t, "make", "nightly-jobs")
	nightly := map[string]bool{}
	for _, job := range jobs {
		target, _, _ := strings.Cut(job, " ")
		nightly[target] = true
		if !strings.Contains(string(makefile), "\n"+target+":") {
			t.Errorf("the nightly job %q has no target in the Makefile", job)
		}
	}
	_, section, found := strings.Cut(string(makefile), "\n## Long tests\n")
	if !found {
		t.Fatal("the Makefile has no section Long tests")
	}
	section, _, _ = strings.Cut(section, "\n## ")
	for _, match := range regexp.MustCompile(`(?m)^([a-z0-9-]+):.*## `).FindAllStringSubmatch(section, -1) {
		_, excused := notNightly[match[1]]
		if nightly[match[1]] == excused {
			t.Errorf("make %s must be either in the Makefile's NIGHTLY or in notNightly", match[1])
		}
	}
	for _, folder := range testFolders(t) {
		if strings.HasPrefix(folder+"/", "chaos/soak/") && !slices.Contains(jobs, "soak PART="+folder) {
			t.Errorf("no nightly job runs %s", folder)
		}
	}
}

func TestTheRaceDetectorCoversEveryPackage(t *testing.T) {
	covered := outputLines(t, ".ci/race", "list")
	for _, folder := range testFolders(t) {
		// The Terraform provider is a separate module.
		excused := strings.HasPrefix(folder+"/", "chaos/") || folder == "deploy/terraform"
		if !excused && !slices.Contains(covered, folder) {
			t.Errorf("make race omits %s", folder)
		}
	}
}

// outputLines runs a program in the root of the repository, without the options of a calling make.
func outputLines(t *testing.T, program string, args ...string) []string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = ".."
	cmd.Env = append(cmd.Environ(), "MAKEFLAGS=", "MAKELEVEL=0")
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v", cmd, err)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n")
}

// testFolders returns the folders of the repository that contain tests.
func testFolders(t *testing.T) []string {
	t.Helper()
	var folders []string
	err := fs.WalkDir(os.DirFS(".."), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && (ignored(name) || entry.Name() == "testdata") {
			return fs.SkipDir
		}
		if strings.HasSuffix(name, "_test.go") {
			folders = append(folders, path.Dir(name))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(folders)
	return slices.Compact(folders)
}
