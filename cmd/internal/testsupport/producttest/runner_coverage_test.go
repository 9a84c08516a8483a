package producttest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
)

// adminDescriptors returns all methods of the admin API, in a fixed order.
func adminDescriptors() (methods []protoreflect.MethodDescriptor) {
	protoregistry.GlobalFiles.RangeFilesByPackage("pontoon.admin.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				methods = append(methods, service.Methods().Get(j))
			}
		}
		return true
	})
	slices.SortFunc(methods, func(a, b protoreflect.MethodDescriptor) int { return cmp.Compare(a.FullName(), b.FullName()) })
	return methods
}

// adminMethods returns the names of all admin methods, such as "PinService/SetPin".
func adminMethods() (names []string) {
	for _, method := range adminDescriptors() {
		names = append(names, fmt.Sprintf("%s/%s", method.Parent().Name(), method.Name()))
	}
	return names
}

// methodExcuse gives the reason why no operation calls some methods of a service. Spaces separate the methods.
type methodExcuse struct{ service, methods, reason string }

// methodGaps describes the methods that are neither called nor excused, and the outdated excuses.
func methodGaps(all []string, called map[string]bool, excuses []methodExcuse) (gaps []string) {
	excused := map[string]bool{}
	for _, excuse := range excuses {
		for method := range strings.FieldsSeq(excuse.methods) {
			name := excuse.service + "/" + method
			excused[name] = excuse.reason != ""
			if called[name] || !slices.Contains(all, name) {
				gaps = append(gaps, name+" is called or does not exist: remove it from excusedMethods")
			}
		}
	}
	for _, name := range all {
		if !called[name] && !excused[name] {
			gaps = append(gaps, name+" was never called: generate an operation for it, or add it to excusedMethods with a reason")
		}
	}
	return gaps
}

// pairGaps describes the pairs of features that never touched the same image.
func pairGaps(features []model.Feature, pairs map[[2]string]int) (gaps []string) {
	features = slices.DeleteFunc(slices.Clone(features), func(f model.Feature) bool { return f.Extends != "" })
	for _, a := range features {
		for _, b := range features {
			if a.Name < b.Name && pairs[[2]string{a.Name, b.Name}] == 0 {
				gaps = append(gaps, fmt.Sprintf("%s and %s never touched the same image: make their operations collide more often", a.Name, b.Name))
			}
		}
	}
	return gaps
}

// isWrite is false for reads, and for kinds that only generate operations of other kinds.
func isWrite(k model.Kind) bool { return !k.Read && k.Predict != nil }

// kindGaps describes the kinds of writes that were never accepted, and the damages and losses that no drill inflicted.
func kindGaps(accepted map[string]int) (gaps []string) {
	for _, f := range model.Features() {
		for _, k := range f.Kinds {
			if isWrite(k) && accepted[k.Name] == 0 {
				gaps = append(gaps, k.Name+" was never accepted: generate valid arguments more often")
			}
		}
	}
	for _, kind := range drillKinds() {
		if accepted[kind] == 0 {
			gaps = append(gaps, kind+" was never inflicted: check that the product still promises to survive, or choose other seeds")
		}
	}
	return gaps
}

func TestGapsInTheCoverageAreFound(t *testing.T) {
	all := []string{"S/Called", "S/Excused", "S/Both", "S/New", "S/NoReason"}
	excuses := []methodExcuse{{"S", "Excused Both Removed", "a reason"}, {"S", "NoReason", ""}}
	got := slices.Concat(
		methodGaps(all, map[string]bool{"S/Called": true, "S/Both": true}, excuses),
		pairGaps([]model.Feature{{Name: "c"}, {Name: "a"}, {Name: "b"}, {Name: "d", Extends: "a"}},
			map[[2]string]int{{"a", "b"}: 1, {"b", "c"}: 1}),
	)
	want := []string{"S/Both is called", "S/Removed is called or does not exist", "S/New was never", "S/NoReason was never", "a and c never"}
	if !slices.EqualFunc(got, want, strings.HasPrefix) {
		t.Errorf("got %q, want %q", got, want)
	}
}
