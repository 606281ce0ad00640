"""A gdb script that runs the server, and keeps the sum of its allocations in the file `allocated`.

The server links mimalloc statically, so heap profilers cannot intercept it. Breakpoints can.
"""

import mmap

import gdb  # type: ignore[import-untyped]

# The functions behind Rust's global allocator, and which of their arguments is the size.
FUNCTIONS = {"mi_malloc_aligned": 0, "mi_zalloc_aligned": 0, "mi_realloc_aligned": 1}
REGISTERS = {"i386:x86-64": ["rdi", "rsi"], "aarch64": ["x0", "x1"]}

with open("allocated", "r+b") as file:
    total = memoryview(mmap.mmap(file.fileno(), 8)).cast("Q")


class Allocation(gdb.Breakpoint):  # type: ignore[misc]
    def __init__(self, function: str, argument: int) -> None:
        super().__init__(f"*{function}", internal=True)
        self.register = REGISTERS[gdb.selected_frame().architecture().name()][argument]

    def stop(self) -> bool:
        total[0] += int(gdb.selected_frame().read_register(self.register))
        return False


# The start makes many allocations, so the breakpoints are set only once count.py has sent SIGUSR1.
gdb.execute("handle SIGUSR1 stop nopass")
gdb.execute("run")
for entry in FUNCTIONS.items():
    Allocation(*entry)
gdb.execute("continue")
