//! Helpers for functions that read their arguments directly through Node-API. The `#[napi]` macro prepares
//! arguments so that they can outlive the call, and that takes as long as a whole point read, or as encrypting
//! a short payload.
#![expect(unsafe_code, reason = "arguments and results go through Node-API directly")]

use std::ffi::c_void;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::{ptr, slice};

use napi::bindgen_prelude::{JsObjectValue, Object};
use napi::{Callback, Env, JsError, Result, check_status, sys};

use crate::convert::panicked;

/// Returns a JavaScript object with these functions as properties.
pub fn functions<'a>(env: &'a Env, named: &[(&str, Callback)]) -> Result<Object<'a>> {
    let mut functions = Object::new(env)?;
    for (name, callback) in named {
        functions.set_named_property(name, env.create_function::<(), f64>(name, *callback)?)?;
    }
    Ok(functions)
}

/// Runs `body` with the arguments of the current call. The call returns the result, or throws the error.
#[inline]
pub fn call<const N: usize>(
    env: sys::napi_env,
    info: sys::napi_callback_info,
    body: impl FnOnce([sys::napi_value; N]) -> Result<f64>,
) -> sys::napi_value {
    let run = || {
        let (mut count, mut arguments) = (N, [ptr::null_mut(); N]);
        // SAFETY: `env` and `info` are those of the current call, and there is room for N
        // arguments. Missing ones become `undefined`.
        let status = unsafe {
            let (own, data) = (ptr::null_mut(), ptr::null_mut());
            sys::napi_get_cb_info(env, info, &raw mut count, arguments.as_mut_ptr(), own, data)
        };
        check_status!(status)?;
        body(arguments)
    };
    let answer = catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|_| Err(panicked()));
    let mut value = ptr::null_mut();
    match answer {
        // SAFETY: the environment is that of the current call.
        Ok(number) => unsafe {
            sys::napi_create_double(env, number, &raw mut value);
        },
        // SAFETY: as above.
        Err(error) => unsafe { JsError::from(error).throw_into(env) },
    }
    value
}

pub fn number_of(env: sys::napi_env, value: sys::napi_value) -> Result<f64> {
    let mut number = 0.0;
    // SAFETY: the value is an argument of the current call.
    check_status!(unsafe { sys::napi_get_value_double(env, value, &raw mut number) })?;
    Ok(number)
}

/// The bytes of a `Uint8Array` from an offset on; empty if the array is shorter.
///
/// # Safety
///
/// Nothing else may touch these bytes while they are borrowed, and no JavaScript may run.
pub unsafe fn bytes_from<'a>(
    env: sys::napi_env,
    value: sys::napi_value,
    at: usize,
) -> Result<&'a mut [u8]> {
    let (mut kind, mut length) = (0, 0);
    let mut data: *mut c_void = ptr::null_mut();
    // SAFETY: the value is an argument of the current call.
    let status = unsafe {
        let (buffer, offset) = (ptr::null_mut(), ptr::null_mut());
        sys::napi_get_typedarray_info(
            env,
            value,
            &raw mut kind,
            &raw mut length,
            &raw mut data,
            buffer,
            offset,
        )
    };
    check_status!(status)?;
    if kind != sys::TypedarrayType::uint8_array || data.is_null() || at > length {
        return Ok(&mut []);
    }
    // SAFETY: Node-API has confirmed that the bytes exist, and the caller guarantees that nothing
    // else uses them.
    Ok(unsafe { slice::from_raw_parts_mut(data.cast::<u8>().add(at), length - at) })
}
