// Package libnbd replaces a module that virt-launcher needs only for backups. Create always fails.
package libnbd

import "errors"

const (
	CONTEXT_BASE_ALLOCATION   = "base:allocation"
	CONTEXT_QEMU_DIRTY_BITMAP = "qemu:dirty-bitmap:"
	STATE_HOLE                = 1
	STATE_ZERO                = 2
	STATE_DIRTY               = 1
)

type LibnbdExtent struct{ Length, Flags uint64 }

type Libnbd struct{ handle }

type handle interface {
	AddMetaContext(string) error
	BlockStatus64(count, offset uint64, each func(string, uint64, []LibnbdExtent, *int) int, options any) error
	CanMetaContext(string) (bool, error)
	Close() error
	ConnectUnix(string) error
	GetSize() (uint64, error)
	Pread(buffer []byte, offset uint64, options any) error
	SetExportName(string) error
}

func Create() (*Libnbd, error) {
	return nil, errors.New("this build has no libnbd")
}
