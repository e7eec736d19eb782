package fault

import "vigil/internal/testenv/gvisor"

// LikeGVisor takes the kernel's data about TCP from this process and its later children. It cannot be undone.
func LikeGVisor() error { return gvisor.Imitate() }
