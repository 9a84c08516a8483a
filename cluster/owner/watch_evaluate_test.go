package owner

import (
	"strings"
	"testing"
)

// TestEvaluateStore checks how a node decides whether it is using the cluster's store. The store should have three layers
// of 10 bytes each.
func TestEvaluateStore(t *testing.T) {
	layers := []Layer{{"new", 10}, {"old", 10}, {"older", 10}}
	here, none, old := []int64{10, 10, 10}, []int64{-1, -1, -1}, []int64{-1, 10, 10}
	sees := func(owner string, sizes []int64) Sight {
		return Sight{Node: "b", store: "s3 there", owner: owner, sizes: sizes}
	}
	leader := func(s Sight) Sight { s.Leads = true; return s }
	silent, mute := Sight{Node: "b", Silent: true}, Sight{Node: "b"} // mute is a node of an earlier release, or one whose store does not respond
	for name, c := range map[string]struct {
		own    Sight
		others []Sight
		layers []Layer
		wrong  string
		alone  bool
		silent bool
	}{
		"all is here":                                  {own: sees("us", here), others: []Sight{sees("us", here)}, layers: layers},
		"restored, and not adopted yet":                {own: sees("parent", here), others: []Sight{sees("parent", here)}, layers: layers},
		"not mounted, others see the mark":             {own: sees("", none), others: []Sight{mute, sees("us", here)}, layers: layers, wrong: "node b sees the ownership marker pontoon-owner.json in s3 there"},
		"nothing was pushed yet":                       {own: sees("", nil), others: []Sight{sees("us", nil)}, wrong: "sees the ownership marker"},
		"another cluster's bucket":                     {own: sees("them", none), others: []Sight{sees("us", here)}, layers: layers, wrong: "sees the ownership marker"},
		"most nodes are wrong":                         {own: sees("", none), others: []Sight{sees("", none), sees("us", here)}, layers: layers, wrong: "sees the ownership marker"},
		"the one that is right":                        {own: sees("us", here), others: []Sight{sees("", none), sees("", none)}, layers: layers},
		"alone, not mounted":                           {own: sees("", none), layers: layers, wrong: "neither the ownership marker", alone: true},
		"alone, with the volume of another cluster":    {own: sees("theirs", none), layers: layers, wrong: "which belongs to cluster theirs", alone: true},
		"nobody has it mounted":                        {own: sees("", none), others: []Sight{sees("", none), mute}, layers: layers, wrong: "neither the ownership marker", alone: true},
		"others do not say yet":                        {own: sees("", none), others: []Sight{silent}, layers: layers, wrong: "neither", alone: true, silent: true},
		"others do not say yet, and there are none":    {own: sees("", nil), others: []Sight{silent}, silent: true},
		"the mark was removed":                         {own: sees("", here), others: []Sight{sees("", here), silent}, layers: layers},
		"the mark was removed, and a layer was lost":   {own: sees("", old), others: []Sight{sees("", old)}, layers: layers},
		"emptied, and then pushed to":                  {own: sees("", []int64{10, -1, -1}), layers: layers, wrong: "older layers", alone: true},
		"emptied, and a new layer has the last key":    {own: sees("", []int64{-1, -1, -1, -1, -1, 10}), layers: append(layers, layers...), wrong: "older layers", alone: true},
		"the mark was adopted by another cluster":      {own: sees("them", here), others: []Sight{sees("them", here)}, layers: layers},
		"a new cluster whose store can hold no mark":   {own: sees("", nil), others: []Sight{sees("", nil)}},
		"a copy of the bucket":                         {own: sees("us", old), others: []Sight{sees("us", here), sees("us", here)}, layers: layers, wrong: "node b has layers in s3 there that this node does not find"},
		"a layer came to the copy only":                {own: sees("us", old), others: []Sight{sees("us", here), sees("us", old)}, layers: layers},
		"of two nodes the leader's store counts":       {own: sees("us", old), others: []Sight{leader(sees("us", here))}, layers: layers, wrong: "has layers"},
		"of two nodes the leader has the right one":    {own: leader(sees("us", old)), others: []Sight{sees("us", here)}, layers: layers},
		"no marks, but the layers are elsewhere":       {own: sees("", none), others: []Sight{sees("", here), sees("", here)}, layers: layers, wrong: "has layers"},
		"the layers have extra bytes":                  {own: sees("", []int64{11, 11, 11}), layers: layers},
		"the others have a layer with extra bytes":     {own: sees("us", old), others: []Sight{leader(sees("us", []int64{11, 10, 10}))}, layers: layers, wrong: "has layers"},
		"a layer was lost for all":                     {own: sees("us", old), others: []Sight{sees("us", old), sees("us", old)}, layers: layers},
		"all of an upgrade's other members are silent": {own: sees("us", here), others: []Sight{mute, mute}, layers: layers},
	} {
		j := evaluateStore([]string{"us", "parent"}, c.own, c.others, c.layers)
		if (j.problem == "") != (c.wrong == "") || !strings.Contains(j.problem, c.wrong) || j.alone != c.alone || j.silent != c.silent {
			t.Errorf("%s: got %+v", name, j)
		}
	}
}
