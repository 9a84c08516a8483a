package drill

import (
	"fmt"
	"regexp"
	"strings"
)

// maxProblems is the number of problems that the status may print for one mistake.
const maxProblems = 3

// procedures holds, for each mistake, a pattern for the first problem and its fix.
var procedures = map[string]string{
	"store-unmounted":     `(mounted|bucket).*(#storage-rejects|#refill)`,
	"store-emptied":       `--new-store`,
	"store-rolled-back":   `storage (scrub|verify)`,
	"store-full":          `(free up space|raise it).*#storage-rejects`,
	"store-damaged":       `storage (scrub|verify)`,
	"replica-unmounted":   `(mount|bucket).*#troubleshoot-the-replica`,
	"replica-emptied":     `#troubleshoot-the-replica|storage verify`,
	"replica-rolled-back": `#troubleshoot-the-replica|storage verify`,
	"replica-full":        `space.*#troubleshoot-the-replica`,
	"replica-damaged":     `replica.*storage (scrub|verify)`,
	"exchanged":           `exchange the stores`,
	"key-replaced":        `put the previous key back.*#troubleshoot-encryption`,
	"data-from-yesterday": `backup restore.*outdated\.md`,
	"old-site-returns":    `cluster resume|take-ownership|claim-replica`,
	"old-node-recovered":  `cluster resume|take-ownership|claim-replica`,
	"recovery-rehearsed":  `stop it.*cluster resume --discard-newer.*outdated\.md`,
	"clone-booted":        `two histories.*outdated\.md`,
	"staging-copied":      `claim-replica`,
}

// printedProblem matches a problem with its fixes.
var printedProblem = regexp.MustCompile(`(?m)^problem .*(\nfix .*)*`)

// checkProblems checks the status of every node after a single mistake (M5). There may be no problem if Pontoon has repaired it.
func (r *pairRun) checkProblems() {
	if len(r.applied) != 1 {
		return
	}
	pattern, known := procedures[r.pair]
	if !known {
		r.t.Fatalf("add the mistake %s to procedures", r.pair)
	}
	procedure := regexp.MustCompile("(?s)" + pattern)
	for _, n := range r.active.nodes {
		err := retry(noticeTime, func() error {
			out, _ := runCLI(n, "status") // The command also fails if the node is only not ready.
			problems := printedProblem.FindAllString(out, -1)
			if len(problems) > maxProblems {
				r.t.Fatalf("M5: %s prints %d problems:\n%s", n.Name, len(problems), out)
			}
			isRepaired := len(problems) == 0 && len(r.remedies) == 0 && strings.Count(out, "\nsurvives") == len(lossKinds)
			if !isRepaired && (len(problems) == 0 || !procedure.MatchString(problems[0])) {
				return fmt.Errorf("the first problem does not match %q:\n%s", pattern, out)
			}
			r.logf("%s prints %d problems after %s\n%s", n.Name, len(problems), r.pair, strings.Join(problems, "\n"))
			return nil
		})
		if err != nil {
			r.t.Fatalf("M5: %s: %v", n.Name, err)
		}
	}
}
