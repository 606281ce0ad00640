// Only the instrumented server has this, with the linker's --wrap=raise. A server that has stopped raises its signal
// again, which skips the exit handler that writes the profile.
int __llvm_profile_write_file(void);
int __real_raise(int signal);

int __wrap_raise(int signal) {
  __llvm_profile_write_file();
  return __real_raise(signal);
}
