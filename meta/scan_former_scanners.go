package meta

import (
	"bytes"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxFormerScanners limits the former lists of scanners that are stored.
const maxFormerScanners = 16

// keepFormerScanners stores the old list of scanners if the next list has other names or repositories.
func (t reports) keepFormerScanners(old, next []*metav1.Scanner) {
	same := slices.EqualFunc(old, next, func(a, b *metav1.Scanner) bool {
		return a.GetName() == b.GetName() && slices.Equal(a.GetRepositories(), b.GetRepositories())
	})
	if same || len(old) == 0 || t.tx.system.GetVersion() < version12 {
		return
	}
	var keys [][]byte
	t.tx.eachFormerScanners(0, func(key, _ []byte) bool {
		keys = append(keys, bytes.Clone(key))
		return true
	})
	if len(keys) >= maxFormerScanners {
		t.tx.del(keys[len(keys)-1])
	}
	t.tx.put(indexKey(nil, rangeScanners, ^t.tx.index), &metav1.Scanners{Scanners: old})
}

// eachFormerScanners calls fn for the lists of scanners that were replaced after a log index, newest first.
func (r *rows) eachFormerScanners(after uint64, fn func(key, value []byte) bool) {
	r.scanRange(indexKey(nil, rangeScanners, 0), indexKey(nil, rangeScanners, ^after), fn)
}

// withFormerScanners collects the violations that the last scanners reported for a platform, while a current scanner has no report. For
// the pull of an image that predates the change, their results also replace the missing ones. A change of the configuration therefore
// neither stops nor allows a pull. Tag moves and later copies still need the new scanners.
func (sc *scanCheck) withFormerScanners(platform Digest, results []scanResult) []scanResult {
	if sc.system.GetVersion() < version12 || scanStateOf(results) != scanMissing || !sc.nature(platform).runnable() {
		return results
	}
	isMissing := func(r scanResult) bool { return sc.lacksScan(platform, r.scanner) }
	var former []*metav1.Scanner
	if !sc.moving {
		former = sc.formerScanners(platform, sc.manifest(sc.repository, platform).GetPushed().GetIndex())
	}
	replaces := len(former) > 0
	if replaces {
		results = slices.DeleteFunc(results, isMissing)
	} else if slices.ContainsFunc(results, isMissing) {
		former = sc.formerScanners(platform, 0)
	}
	for _, s := range former {
		if slices.ContainsFunc(results, func(r scanResult) bool { return r.scanner.GetName() == s.GetName() }) {
			continue
		}
		report := sc.effectiveReport(platform, s.GetName())
		sc.checkReport(s, platform, report)
		sc.truncated = sc.truncated || sc.mayOmit(report)
		if replaces {
			results = append(results, sc.resultOf(s, platform, report))
		}
	}
	return results
}

// formerScanners returns the last scanners that the repository has had since a log index, and that have all scanned a platform.
func (sc *scanCheck) formerScanners(platform Digest, since uint64) (found []*metav1.Scanner) {
	sc.eachFormerScanners(since, func(key, value []byte) bool {
		row := &metav1.Scanners{}
		sc.decode(key, value, row)
		all := slices.DeleteFunc(row.GetScanners(), func(s *metav1.Scanner) bool { return !appliesTo(s.GetRepositories(), sc.ruleName()) })
		if !slices.ContainsFunc(all, func(s *metav1.Scanner) bool { return sc.lacksScan(platform, s) }) {
			found = all
		}
		return len(found) == 0
	})
	return found
}

func (r *rows) lacksScan(d Digest, s *metav1.Scanner) bool {
	return r.report(d, s.GetName()).GetScanned() == nil
}
