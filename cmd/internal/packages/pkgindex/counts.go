package pkgindex

// imageCounts adds up the image rows of a repository, so that a search reports its coverage without reading them.
type imageCounts struct{ images, unlisted, partial, unread, withoutPrograms int64 }

func countsKey(repository string) []byte { return append([]byte{rowCounts}, repository...) }

func decodeCounts(row []byte) (c imageCounts) {
	for _, field := range []*int64{&c.images, &c.unlisted, &c.partial, &c.unread, &c.withoutPrograms} {
		var n uint32
		n, row = cutNumber(row)
		*field = int64(n)
	}
	return c
}

func (c *imageCounts) encode() []byte {
	return appendNumbers(nil, uint32(c.images), uint32(c.unlisted), uint32(c.partial), uint32(c.unread), uint32(c.withoutPrograms))
}

// add counts the row of an image n times. A nil row is not an image.
func (c *imageCounts) add(row []byte, n int64) {
	if row == nil {
		return
	}
	c.images += n
	if row[0]&imageListed == 0 {
		c.unlisted += n
	} else if row[0]&imagePartial != 0 {
		c.partial += n
	} else if row[0]&imageWithoutPrograms != 0 {
		c.withoutPrograms += n
	}
	if row[0]&imageUnread != 0 {
		c.unread += n
	}
}

// recount updates the counts of a repository in the same batch as the row of its image.
func (w *writer) recount(repository string, old, row []byte) {
	key := countsKey(repository)
	c, changed := w.counts[repository]
	if !changed {
		c = decodeCounts(w.get(key))
	}
	c.add(old, -1)
	c.add(row, 1)
	w.counts[repository] = c
	if c.images == 0 {
		w.delete(key)
	} else {
		w.set(key, c.encode())
	}
}
