package scan

import (
	"cmp"
	"context"
	"encoding/json"
	"math"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// optional is a JSON value that is ignored if it has another type, so that a detail cannot fail a scan.
type optional[T any] struct{ value T }

func (o *optional[T]) UnmarshalJSON(raw []byte) error {
	_ = json.Unmarshal(raw, &o.value) // keeps the parts that have the expected type
	return nil
}

// vendorScores holds Trivy's CVSS scores by source. Harbor's adapter for Trivy passes them on in vendor_attributes.
type vendorScores map[string]struct{ V2Score, V3Score, V40Score float64 }

// preferred returns the NVD's score, or else the highest one. It uses CVSS 2 only if there is no score of a later version.
func (s vendorScores) preferred() float64 {
	var highest, highestV2 float64
	for _, score := range s {
		highest, highestV2 = max(highest, cmp.Or(score.V3Score, score.V40Score)), max(highestV2, score.V2Score)
	}
	return cmp.Or(s["nvd"].V3Score, s["nvd"].V40Score, highest, s["nvd"].V2Score, highestV2)
}

func newAdvisory(id, description string, score float64) *metav1.Advisory {
	a := &metav1.Advisory{Id: id, Description: description}
	if score > 0 && score <= 10 {
		a.CvssTenths = uint32(math.Round(score * 10))
	}
	return a
}

// storeAdvisories stores the scores and descriptions that are new or have changed.
func (p *pipeline) storeAdvisories(ctx context.Context, found []*metav1.Advisory) error {
	var steps []*metav1.PutAdvisories
	err := p.view(ctx, func(v *meta.View) (err error) {
		steps, err = v.PlanAdvisories(p.Name, found)
		return err
	})
	for i := 0; i < len(steps) && err == nil; i++ {
		err = p.propose(ctx, &metav1.Command{Kind: &metav1.Command_PutAdvisories{PutAdvisories: steps[i]}})
	}
	return err
}
