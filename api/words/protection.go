package words

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// lossNames describes the values of Loss.kind.
var lossNames = map[string]string{
	"node": "a node", "region": "a region's nodes", "disks": "all disks", "bucket": "the bucket", "site": "the site",
	"regional_store": "a region's store", "whole_region": "a whole region",
}

// Protection returns a line named "survives", "at risk" or "unchecked" for each kind of loss, and a line "lost" if images are lost.
func Protection(p *adminv1.Protection, now time.Time) (out Lines) {
	explained := map[string]string{} // the first loss with each reason
	for _, l := range p.GetLosses() {
		name := cmp.Or(lossNames[l.GetKind()], l.GetKind())
		result := "at risk"
		if l.GetNotChecked() {
			result = "unchecked"
		}
		switch first := explained[l.GetDetail()]; {
		case l.GetSurvivable():
			out.add("survives", "loss of %s: %s", name, describeRecovery(l, now))
		case first != "":
			out.add(result, "loss of %s: as for %s", name, first)
		default:
			explained[l.GetDetail()] = name
			out.add(result, "loss of %s: %s", name, strings.TrimSuffix(l.GetDetail()+"; "+l.GetAdvice(), "; "))
		}
	}
	if p.GetLostImageCount() > 0 {
		names := strings.Join(p.GetLostImages(), ", ")
		if more := p.GetLostImageCount() - int64(len(p.GetLostImages())); more > 0 {
			names += fmt.Sprintf(" and at least %d more", more)
		}
		out.add("lost", "push these images again, or delete them: %s", names)
	}
	return out
}

func describeRecovery(l *adminv1.Loss, now time.Time) string {
	text := l.GetDetail() + ", losing nothing"
	if risk := l.GetAtRisk().AsDuration(); risk > 0 {
		text = fmt.Sprintf("%s, losing the last %v", l.GetDetail(), (risk + time.Second - 1).Truncate(time.Second))
	}
	if at := l.GetVerified(); at != nil {
		text += fmt.Sprintf(" (verified %v ago)", max(0, now.Sub(at.AsTime())).Round(time.Second))
	}
	return text
}
