// Exposes Preact, its hooks and htm, which index.html loads as classic scripts, as a module.

export const { h, render, Fragment, Component } = window.preact;
export const {
  useState, useEffect, useLayoutEffect, useRef, useMemo, useCallback, useReducer, useId,
  useErrorBoundary,
} = window.preactHooks;
export const html = window.htm.bind(h);
