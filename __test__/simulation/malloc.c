// An addon whose only export is a function. It returns free memory to the system, and tells how many bytes are allocated.
//
// glibc keeps freed memory in each of its arenas, of which there are up to eight per core. So the resident size of a
// process shows its past peak, and a leak would be lost in that. Other C libraries have neither call, and report 0.
#include <malloc.h>
#include <stddef.h>

// These are declared here because not every installation of Node.js has its headers.
int napi_create_double(void *env, double value, void **result);
int napi_create_function(void *env, const char *name, size_t length, void *(*callback)(void *, void *), void *data,
                         void **result);

static void *allocated_bytes(void *env, void *arguments) {
  double bytes = 0;
#ifdef __GLIBC__
  malloc_trim(0);
  struct mallinfo2 info = mallinfo2();
  bytes = info.uordblks + info.hblkhd;
#endif
  void *result;
  napi_create_double(env, bytes, &result);
  return result;
}

void *napi_register_module_v1(void *env, void *exports) {
#ifdef __GLIBC__
  // malloc_trim() leaves the free end of most arenas alone. By default, glibc lets each of those grow to 64 MiB.
  mallopt(M_TRIM_THRESHOLD, 1 << 20);
  mallopt(M_MMAP_THRESHOLD, 1 << 20);
#endif
  napi_create_function(env, NULL, 0, allocated_bytes, NULL, &exports);
  return exports;
}
