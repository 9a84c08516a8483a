package meta

import (
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// SubjectsWithSecrets returns the first n subjects after the given one for which EachSecret visits a secret. Like the other lists
// in this file, it leaves a store error to View.Err.
func (a Access) SubjectsWithSecrets(after string, n int) []string {
	return a.subjectsIn(rangeSecret, after, n, func(k, _ []byte) bool {
		subject, _ := cutName(k[1:])
		return subject != issuerMarkerSubject
	})
}

// AccountsAfter returns the first n subjects after the given one that have an account.
func (a Access) AccountsAfter(after string, n int) []string {
	return a.subjectsIn(rangeAccount, after, n, nil)
}

// UsersAfter returns the subjects of the first n local users after the given subject.
func (a Access) UsersAfter(after string, n int) []string {
	row := &metav1.User{}
	return a.subjectsIn(rangeUser, after, n, func(k, value []byte) bool { return a.r.decode(k, value, row) && !row.GetDeleted() })
}

// subjectsIn lists the distinct subjects with which the keys of a range start. If keep is not nil, it selects the rows.
func (a Access) subjectsIn(r byte, after string, n int, keep func(k, value []byte) bool) (subjects []string) {
	a.r.scanRange(slices.Concat(prefixKey(nil, r), []byte(after)), prefixKey(nil, r+1), func(k, value []byte) bool {
		if subject, _ := cutName(k[1:]); subject > after && (keep == nil || keep(k, value)) {
			subjects, after = append(subjects, subject), subject
		}
		return len(subjects) < n
	})
	return subjects
}
