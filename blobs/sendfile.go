package blobs

import "io"

// FileSender is implemented by streams that may be backed by an open file, which the kernel can send without copying.
type FileSender interface {
	// SendFile copies up to n bytes to w directly from the file, and returns the number written. A result of (0, nil)
	// means that the stream is not a file or has ended; the caller then continues with Read. An error ends the stream and
	// may come from either w or the file.
	SendFile(w io.Writer, n int64) (int64, error)
}

// SendFile calls in.SendFile if in is a FileSender. Otherwise it returns (0, nil).
func SendFile(w io.Writer, in io.Reader, n int64) (int64, error) {
	if file, ok := in.(FileSender); ok {
		return file.SendFile(w, n)
	}
	return 0, nil
}
